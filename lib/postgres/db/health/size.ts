import { type Database } from "../pool.ts";
import { read } from "../read.ts";

/** The disk space of the whole database in bytes, without the write-ahead log. */
export async function readDatabaseSize(db: Database, signal?: AbortSignal): Promise<bigint> {
  const text = "select pg_database_size(current_database()) as bytes";
  const [row] = await read<{ bytes: string }>(db, { text }, signal);
  return BigInt(row!.bytes);
}
