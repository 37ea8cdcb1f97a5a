import { ALERT_SUBSCRIPTION } from "#core/alerts/event.ts";

import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";

type Counts = Readonly<Record<"ordered" | "withMaxAge", number>>;

/** Counts the subscriptions for which it matters that an application's event arrives late. */
export async function countTimeSensitive(db: Database): Promise<Counts> {
  const text = `
    select count(*) filter (where ordered)::int as ordered, count(*) filter (where retry ? 'maxAgeMs')::int as "withMaxAge"
    from delivery.subscription where deleted_at is null and (tenant is not null or 'subscriptions/' || id !~ $1)`;
  return (await read<Counts>(db, { text, values: [ALERT_SUBSCRIPTION.source] }))[0]!;
}
