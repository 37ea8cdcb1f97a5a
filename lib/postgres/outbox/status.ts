import { HEARTBEAT_MS } from "#runtime/heartbeat.ts";

import { textFromUtf8 } from "./columns.ts";
import { type OutboxDatabase } from "./database.ts";

/** How often a relay reports that it is alive. It counts as alive for a minute. */
export const REPORT_INTERVAL_MS: number = 4 * HEARTBEAT_MS;

/** The backlog of an outbox, and who relays it. Times are in microseconds since 1970, by the outbox's clock. */
export interface OutboxStatus {
  readonly pending: bigint;
  readonly poisoned: bigint;
  readonly oldestPendingTime: bigint | undefined;
  /** 0 if nothing is pending. */
  readonly oldestPendingAgeSeconds: number;
  /** The workers that have reported in the last minute, each with the reason why its last pass failed, if it did. */
  readonly relays: readonly { readonly worker: string; readonly error: string | null }[];
  readonly lastRelayTime: bigint | undefined;
}

interface StatusRow {
  readonly pending: string;
  readonly poisoned: string;
  readonly oldest: string | null;
  readonly age: number;
  readonly relays: OutboxStatus["relays"];
  readonly seen: string | null;
}

/** Reads the status of an outbox. The cost grows with the backlog, but not with the published entries. */
export async function readOutboxStatus(db: OutboxDatabase): Promise<OutboxStatus> {
  const rows = await db.query<StatusRow>(`
    select count(*) as pending, (extract(epoch from min(recorded_at)) * 1000000)::int8 as oldest,
      greatest(extract(epoch from clock_timestamp() - min(recorded_at)), 0)::float8 as age,
      (select count(*) from weir.poisoned) as poisoned,
      (select (extract(epoch from max(seen_at)) * 1000000)::int8 from weir.relays) as seen,
      (select coalesce(json_agg(json_build_object('worker', worker, 'error', error) order by worker), '[]')
       from weir.relays where seen_at > now() - interval '1 minute') as relays
    from weir.outbox`);
  const { pending, poisoned, oldest, age, relays, seen } = rows[0]!;
  return {
    pending: BigInt(pending),
    poisoned: BigInt(poisoned),
    oldestPendingTime: oldest === null ? undefined : BigInt(oldest),
    oldestPendingAgeSeconds: age,
    relays,
    lastRelayTime: seen === null ? undefined : BigInt(seen),
  };
}

/** Reports that a worker is relaying the outbox, or why it cannot. Removes the reports of workers that are long gone. */
export async function reportRelay(
  db: OutboxDatabase,
  worker: string,
  error: string | undefined,
): Promise<void> {
  // The next report replaces one that a crash has lost, so it need not wait for the disk.
  await db.query(`
    with forgotten as (
      delete from weir.relays where worker in (
        select worker from weir.relays where seen_at < now() - interval '1 day' and worker <> ${literal(worker)} for update skip locked)
    )
    insert into weir.relays (worker, seen_at, error) values (${literal(worker)}, now(), ${error === undefined ? "null" : literal(error)})
    on conflict (worker) do update set seen_at = excluded.seen_at, error = excluded.error
    returning set_config('synchronous_commit', 'off', true)`);
}

function literal(text: string): string {
  return textFromUtf8(`decode('${Buffer.from(text).toString("hex")}', 'hex')`);
}

/** Returns those of these workers whose report is in the outbox, however old it is. */
export async function findReports(db: OutboxDatabase, workers: readonly string[]): Promise<string[]> {
  const { rows } = await db.transaction((tx) =>
    tx.query<{ worker: string }>({
      text: "select worker from weir.relays where worker = any ($1)",
      values: [workers],
    }),
  );
  return rows.map(({ worker }) => worker);
}

/** Removes the report of a worker that is stopping. */
export async function removeRelay(db: OutboxDatabase, worker: string): Promise<void> {
  await db.transaction((tx) =>
    tx.query({ text: "delete from weir.relays where worker = $1", values: [worker] }),
  );
}

/** What an idle relay needs to know. */
export interface OutboxPeek {
  readonly isEmpty: boolean;
  /** Whether recording an entry sends a notification. */
  readonly notifies: boolean;
}

// The setting is read from the catalog, because schema version 1 has no such function, and keeps it in the trigger's state.
const PEEK = `
select not exists (select from weir.outbox) as "isEmpty",
  exists (select from pg_trigger where tgrelid = 'weir.outbox'::regclass and tgname = 'notify_relays' and tgenabled in ('O', 'A'))
    and not exists (select from pg_proc where oid = to_regproc('weir.notifies') and prosrc <> 'select true') as notifies`;

/** Looks at an outbox in one round trip. The cost grows with the dead rows in an empty one. */
export async function peekOutbox(db: OutboxDatabase): Promise<OutboxPeek> {
  return (await db.query<OutboxPeek>(PEEK))[0]!;
}
