import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";

type Counts = Readonly<Record<"ordered" | "withMaxAge", number>>;

/** Counts the subscriptions for which it matters that an event arrives late. */
export async function countTimeSensitive(db: Database): Promise<Counts> {
  const text = `
    select count(*) filter (where ordered)::int as ordered, count(*) filter (where retry ? 'maxAgeMs')::int as "withMaxAge"
    from delivery.subscription where deleted_at is null`;
  return (await read<Counts>(db, { text }))[0]!;
}
