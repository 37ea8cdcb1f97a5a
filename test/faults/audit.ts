import { createWeirAdminClient } from "../../sdk/admin.ts";
import { weirErrorOf } from "../../sdk/rpc/error.ts";
import { openLogOf } from "../support/event-log.ts";
import { poll } from "../support/kills.ts";
import { type Platform } from "./platform.ts";
import { openPool } from "../support/postgres/query.ts";

const AUDIT_COUNTS = [
  "stored",
  "duplicates",
  "deadLetters",
  "skipped",
  "unaccounted",
  "contradicted",
] as const;
/** The log audit's counts, summed over all partitions. */
export type Audit = Readonly<Record<(typeof AUDIT_COUNTS)[number], number>>;

/** Audits the whole log. */
export function auditLog(platform: Platform): Promise<Audit> {
  return poll("the event log to be available for an audit", () =>
    auditOnce(platform).catch((error: unknown) => {
      // A restarted broker takes its partitions back some seconds later, and their offsets cannot be read meanwhile.
      if (weirErrorOf(error)?.reason !== "KAFKA_UNAVAILABLE") throw error;
      return undefined;
    }),
  );
}

async function auditOnce({ baseUrl, token }: Platform): Promise<Audit> {
  const admin = createWeirAdminClient({ baseUrl, token, timeoutMs: 600_000 });
  const sum = { stored: 0, duplicates: 0, deadLetters: 0, skipped: 0, unaccounted: 0, contradicted: 0 };
  for await (const partition of admin.accounting.auditLog({}))
    for (const name of AUDIT_COUNTS) sum[name] += Number(partition[name]);
  return sum;
}

/** Waits until every partition's checkpoint has reached its log end offset. Returns the number of records in the log. */
export async function untilStored({ databaseUrl, brokers }: Platform): Promise<number> {
  await using eventLog = await openLogOf({ databaseUrl, brokers });
  await using pool = openPool(databaseUrl, 1);
  const [{ name: topic }] = eventLog.topics;
  return await poll("the workers to store the whole log", async () => {
    // A broker that was just restarted may not respond yet.
    const log = await eventLog.admin.logRanges(topic).catch(() => undefined);
    const { rows } = await pool.query<{ partition: number; next_offset: string | null }>(
      `select partition, next_offset from consumer.checkpoint where topic = '${topic}'`,
    );
    const next = new Map(rows.map((row) => [row.partition, BigInt(row.next_offset ?? 0)]));
    if (log === undefined || [...log].some(([partition, { end }]) => (next.get(partition) ?? 0n) !== end))
      return undefined;
    return [...log.values()].reduce((sum, { end }) => sum + Number(end), 0);
  });
}
