import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { listSkipped, type SkippedRange } from "./skips.ts";

/** The state of the events that are stored below a topic's checkpoints. */
export interface StoredVersion {
  /** Changes whenever one of them is erased or expires, or another is stored among them. New events do not change it. */
  readonly id: string;
  /** The highest generation of the checkpoints. */
  readonly generation: number;
  readonly skipped: readonly SkippedRange[];
}

// A group that reads records again can store any that it has skipped or rejected, so each of its batches counts.
const VERSION = `
select coalesce(max(generation), 1)::float8 as generation, concat_ws(' ',
  (select max(erased_at) from admin.erasure),
  (select sum(next_offset) from events.log_floor),
  (select sum(next_offset) from consumer.short_floor),
  sum(generation) filter (where generation > 1),
  sum(next_offset) filter (where next_offset < high_water)
) as id
from consumer.checkpoint where topic = $2 and (group_id = $1 or next_offset is null)`;

/** Reads the current version. `group` is the consumer group that stores the topic. */
export async function readStoredVersion(
  db: Database,
  source: { readonly group: string; readonly topic: string },
): Promise<StoredVersion> {
  const statement = { name: "log-version.read", text: VERSION, values: [source.group, source.topic] };
  const [row] = await read<Omit<StoredVersion, "skipped">>(db, statement);
  const skipped = await listSkipped(db, source);
  const ranges = skipped.map(({ partition, from, to, isAhead }) => `${partition}:${from}-${to}:${isAhead}`);
  return { id: [row!.id, ...ranges].join(" "), generation: row!.generation, skipped };
}
