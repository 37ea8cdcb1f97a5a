// Which event log an installation has. It is recorded and checked together with the store, which depends on it.
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { weirCommand } from "#runtime/installation.ts";
import { OperatorError } from "#runtime/service.ts";
import { type EventLogKind } from "#runtime/settings/event-log/kind.ts";

import { type StoreChoice } from "./installation.ts";

/** The event log that a database has recorded. */
export interface LogChoice {
  readonly kind: EventLogKind;
  /**
   * It may have records. In PostgreSQL, the first append sets this. Kafka acknowledges events without the database, so
   * there the first server or worker to start does.
   */
  readonly isUsed: boolean;
}

/** What messages call each log. */
export const LOG_NAMES: Readonly<Record<EventLogKind, string>> = { kafka: "Kafka", postgres: "PostgreSQL" };

/** Returns the installation's event log. Undefined if the first `weir migrate` has not finished. */
export async function readLogChoice(db: Pick<Tx, "query">): Promise<LogChoice | undefined> {
  const text = `select kind, is_used as "isUsed" from admin.event_log`;
  return (await db.query<LogChoice>({ text })).rows[0];
}

/** Makes Kafka stay the installation's event log, unless PostgreSQL was chosen first. Returns the installation's log. */
export async function useKafka(db: Pick<Tx, "query">): Promise<LogChoice | undefined> {
  await db.query({ text: "select admin.use_event_log('kafka')" });
  return await readLogChoice(db);
}

/** If a process's event log is not the installation's, a message that says what to do. */
export function describeLogMismatch(
  installed: LogChoice | undefined,
  configured: EventLogKind,
): string | undefined {
  if (installed === undefined || installed.kind === configured) return undefined;
  const migrate = `\`${weirCommand("migrate")}\``;
  if (installed.kind === "kafka") {
    const otherwise = installed.isUsed ? "" : `, or run ${migrate} without it to keep the log in PostgreSQL`;
    return `This installation's event log is Kafka. Set WEIR_KAFKA_BROKERS${otherwise}.`;
  }
  const change = installed.isUsed ? `\`${weirCommand("log move")}\`` : migrate;
  return `This installation's event log is in PostgreSQL, but WEIR_KAFKA_BROKERS is set. Unset it, or run ${change} with it to change to Kafka.`;
}

/** If a process's event log and store cannot be used together, a message that says what to do. */
export function describeConflict(log: EventLogKind, store: StoreChoice): string | undefined {
  return log === "postgres" && store !== undefined
    ? "OpenSearch needs Kafka as the event log. Set WEIR_KAFKA_BROKERS, or unset WEIR_OPENSEARCH_URL."
    : undefined;
}

// The row's lock orders this and the first use of the other log.
const CHOOSE = `
insert into admin.event_log as log (kind) values ($1)
on conflict (is_only) do update set kind = excluded.kind where not log.is_used`;

// A database from Weir 0.3 has no record that it uses Kafka, and OpenSearch needs Kafka.
const KEEP_KAFKA_IF_NEEDED = `
update admin.event_log set is_used = true
where kind = 'kafka' and not is_used and (
  exists (select from consumer.checkpoint where high_water > 0)
  or exists (select from events.opensearch_store) or exists (select from events.opensearch_move))`;

/**
 * Makes this the installation's event log, unless the other one is used. Safe to run again, and from several processes at once.
 *
 * @throws OperatorError if the installation keeps the other log.
 */
export async function chooseLog({ pool }: Database, kind: EventLogKind): Promise<void> {
  const before = await readLogChoice(pool);
  if (before?.kind === kind) return;
  if (kind === "postgres" && before?.isUsed !== true) await pool.query(KEEP_KAFKA_IF_NEEDED);
  await pool.query(CHOOSE, [kind]);
  const mismatch = describeLogMismatch(await readLogChoice(pool), kind);
  if (mismatch !== undefined) throw new OperatorError(mismatch);
}
