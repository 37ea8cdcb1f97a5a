import { type Database } from "../db/pool.ts";

/** A group whose workers have all stopped sending heartbeats, although at least one of them has not shut down. */
export interface Silence {
  /** The time since the latest heartbeat. */
  readonly seconds: number;
  /** Whether one of them still owns a partition, which shows that no other worker has taken its place. */
  readonly ownsPartition: boolean;
}

// A worker that shuts down deletes its row. The 30 seconds leave time to restart a worker that has crashed.
const SILENCE = `
select floor(extract(epoch from now() - max(heartbeat_at)))::int4 as seconds,
  bool_or(worker in (select owner from consumer.checkpoint where group_id = $1)) as "ownsPartition"
from consumer.member where group_id = $1
having max(heartbeat_at) < now() - interval '30 s'`;

/** Returns undefined if the group has a live worker, has never had a worker, or all of its workers have shut down. */
export async function findSilence(db: Database, group: string): Promise<Silence | undefined> {
  return (await db.pool.query<Silence>(SILENCE, [group])).rows[0];
}
