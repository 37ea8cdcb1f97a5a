import { type Database } from "../db/pool.ts";

// A trigger advances a sequence with each statement that writes consumer.dead_letter. A sequence ignores transactions: a writer
// takes 7, a reader sees 7 and counts the rows, and the writer then commits a row that the reader has missed. So 7 is a version
// only if no writer is at work after it has been read. A writer holds its lock on the table until its changes are visible.

// The version includes the server's start time, because after a failover or a restore the sequence can reach the same value
// with other rows.
const READ_VERSION = `
select concat(pg_postmaster_start_time(), '/', pg_sequence_last_value('consumer.dead_letter_version')) as version`;

const FIND_WRITER = `
select from pg_locks
where database = (select oid from pg_database where datname = current_database())
  and relation = 'consumer.dead_letter'::regclass and mode in ('RowExclusiveLock', 'AccessExclusiveLock')
limit 1`;

/**
 * Returns the version of the dead-letter index, or undefined while the index is being written. What is read from the index
 * after this call stays true for as long as later calls return the same version. The cost does not depend on the index's size.
 */
export async function readIndexVersion(db: Database): Promise<string | undefined> {
  const { rows } = await db.pool.query<{ version: string }>(READ_VERSION);
  const writers = await db.pool.query(FIND_WRITER);
  return writers.rowCount === 0 ? rows[0]!.version : undefined;
}
