import { type PartitionRange } from "#core/store/log.ts";

import { type Tx } from "../db/tx.ts";

/** How far storing had come at one moment. */
export interface StoringProgress {
  /** The id of the newest delivery. */
  readonly lastDelivery: string;
  readonly partitions: readonly PartitionProgress[];
}

/** A partition's checkpoint. Its offsets are null if nothing was stored yet, or if it was cleared. */
export interface PartitionProgress extends Omit<PartitionRange, "from" | "to"> {
  /** Changes whenever the checkpoint is moved, cleared or given to another group. */
  readonly run: string;
  readonly nextOffset: string | null;
  readonly highWater: string | null;
}

const PARTITIONS = `
select topic, partition, log_since::text as "logSince", concat_ws(' ', generation, log_since, group_id) as run,
  next_offset as "nextOffset", high_water as "highWater"
from consumer.checkpoint`;

/** SQL: waits for the batches that are being stored, and blocks new ones until the transaction ends. */
export const PAUSE_STORING = "lock table consumer.checkpoint in share mode";

/** Runs {@link PAUSE_STORING}, and returns how far storing has got. */
export async function pauseStoring(tx: Tx): Promise<StoringProgress> {
  await tx.query({ text: PAUSE_STORING });
  const partitions = await tx.query<PartitionProgress>({ text: PARTITIONS });
  const last = await tx.query<{ id: string }>({
    text: "select coalesce(max(id), 0) as id from delivery.delivery",
  });
  return { partitions: partitions.rows, lastDelivery: last.rows[0]!.id };
}
