import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { type OffsetRange } from "#core/store/log.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { type LogEnd, type PartitionLog } from "../catalog/committed-offsets.ts";
import { endOf } from "../catalog/passed.ts";
import { encodeGroups, type IndexedEvent } from "./collect.ts";
import { markStale, rangesAround } from "./stale-times.ts";
import { readVersion } from "./state.ts";

/** What one write has done in the cluster. */
export interface WrittenDocuments {
  /** The offsets that it commits. */
  readonly ranges: readonly (PartitionLog & OffsetRange)[];
  /** The documents that have one of those offsets. */
  readonly own: readonly IndexedEvent[];
  /** The documents with other offsets that it has written again, because it has adopted or erased them. */
  readonly rewritten: readonly StoredEvent[];
}

/**
 * Brings the groups up to date, in the transaction that has locked the checkpoints and committed the offsets.
 *
 * @param ends where the logs' committed offsets ended before.
 */
export type CommitGroups = (tx: Tx, ends: readonly LogEnd[]) => Promise<void>;

/** Call it before a write reads or writes any document. The result builds the groups of those documents. */
export async function prepareGroups(
  db: Database,
  extensions: readonly string[],
): Promise<(written: WrittenDocuments) => Promise<CommitGroups>> {
  const versionBefore = await readVersion(db.pool);
  return async ({ ranges, own, rewritten }) => {
    const inserts = versionBefore === undefined ? [] : await encodeGroups(own, extensions);
    return async (tx, ends) => {
      const version = await readVersion(tx);
      if (version === undefined) return;
      // Groups may already have the documents that storing had passed, as after a rewind.
      const areNew = ranges.every((range) => range.from >= (endOf(ends, range) ?? Infinity));
      const canInsert = areNew && version === versionBefore;
      if (canInsert && inserts.length > 0) await tx.pipeline(inserts);
      const stale = canInsert ? rewritten : [...rewritten, ...own.map(({ stored }) => stored)];
      await markStale(tx, rangesAround(stale.map(occurredAt)));
    };
  };
}
