import { once } from "node:events";
import { type EventIdentity } from "#core/event-name.ts";
import { formatOutboxName } from "#core/outbox/name.ts";
import { OUTBOX_POOLS } from "#postgres/db/budget/pools.ts";
import {
  openOutboxDatabase,
  type OutboxDatabase,
  OutboxError,
  type OutboxHost,
} from "#postgres/outbox/database.ts";
import { findEntries, type OutboxEntry } from "#postgres/outbox/entries.ts";
import { addressOf } from "#postgres/outbox/relayed.ts";
import { type OutboxStatus, readOutboxStatus } from "#postgres/outbox/status.ts";
import { type NextStep, repeat } from "#runtime/periodic.ts";
import { type ProcessContext } from "#runtime/process.ts";
import { type Service } from "#runtime/service.ts";
import { abortable } from "../http/deadlines.ts";
import { createSemaphore } from "#runtime/semaphore.ts";

/** The status of an outbox, or why it could not be read. */
export type OutboxCheck = OutboxStatus | OutboxError;

/** What the outboxes know about an event. */
export interface OutboxSearch {
  /** Its entries, oldest first within each outbox. */
  readonly entries: readonly OutboxEntry[];
  /** The names of the outboxes that could not be searched. */
  readonly unavailable: readonly string[];
}

/** The outboxes in WEIR_OUTBOXES. As a service, it checks each of them periodically. */
export interface Outboxes extends Service {
  /** By id, in order of id. */
  readonly databases: ReadonlyMap<string, OutboxDatabase>;
  /** Where the database of each outbox is, by id. */
  readonly addresses: ReadonlyMap<string, string>;
  /** The latest check of each outbox that has been checked, by id. */
  readonly checks: ReadonlyMap<string, OutboxCheck>;
  /** Checks an outbox now. */
  check(db: OutboxDatabase): Promise<OutboxCheck>;
  /**
   * Looks for an event, for at most two seconds. Outboxes that failed their last check are skipped, so that they cannot
   * delay every caller. Never rejects.
   */
  search(event: EventIdentity, signal: AbortSignal, timeoutMs?: number): Promise<OutboxSearch>;
}

const CHECK_INTERVAL_MS = 5_000;
/** For an outbox that is empty and relayed. Only gauges and notes wait for it, because requests check for themselves. */
const IDLE_INTERVAL_MS = 15_000;
const POOL_SIZE = OUTBOX_POOLS.monitor;
const SEARCH_TIMEOUT_MS = 2_000;
/** Searches leave half of a pool to the checks and the admin service. */
const SEARCH_LIMITS = { concurrency: POOL_SIZE / 2, queue: 256, waitMs: SEARCH_TIMEOUT_MS };

/** Creates the pools, which connect on first use and are closed when the process stops. */
export function openOutboxes(
  process: ProcessContext<"outbox" | "database" | "admin">,
  host: OutboxHost,
): Outboxes {
  const { config, resources } = process;
  const log = process.log.scope("outbox");
  const pool = {
    // Not "weir server": in Weir's own database, `weir migrate` and `weir doctor` would take it for an older one.
    applicationName: "weir outbox monitor",
    poolSize: POOL_SIZE,
    connectTimeoutMs: config.database.connectTimeoutMs,
    timeoutMs: config.admin.statementTimeoutMs,
    log,
    host,
  };
  const databases = config.outbox.outboxes.map((each) =>
    resources.use(openOutboxDatabase({ ...pool, ...each })),
  );
  const checks = new Map<string, OutboxCheck>();
  const searches = new Map(databases.map((db) => [db, createSemaphore(SEARCH_LIMITS)]));

  async function check(db: OutboxDatabase): Promise<OutboxCheck> {
    const result = await readOutboxStatus(db).catch((error: OutboxError) => error);
    if (result instanceof OutboxError && !(checks.get(db.id) instanceof OutboxError))
      log.warn("An outbox is unavailable", { outbox: db.id, reason: result.message });
    checks.set(db.id, result);
    return result;
  }

  async function searchOne(db: OutboxDatabase, event: EventIdentity, signal: AbortSignal) {
    if (checks.get(db.id) instanceof OutboxError) return undefined;
    using permit = await searches.get(db)!.acquire(signal);
    return permit && (await findEntries(db, event));
  }

  async function checkAndRest(db: OutboxDatabase): Promise<NextStep> {
    const start = performance.now();
    const result = await check(db);
    // Counting a large backlog is slow, and must not become a load on the application's database.
    const countMs = result instanceof OutboxError ? 0 : performance.now() - start;
    const isIdle = !(result instanceof OutboxError) && result.pending === 0n && result.relays.length > 0;
    return { waitMs: Math.max(isIdle ? IDLE_INTERVAL_MS : CHECK_INTERVAL_MS, countMs * 20) };
  }

  return {
    name: "outboxes",
    ready: Promise.resolve(),
    databases: new Map(databases.map((db) => [db.id, db])),
    addresses: new Map(config.outbox.outboxes.map(({ id, url }) => [id, addressOf(url)])),
    checks,
    check,
    async search(event, signal, timeoutMs = Infinity) {
      const limit = AbortSignal.any([
        signal,
        AbortSignal.timeout(Math.floor(Math.min(timeoutMs, SEARCH_TIMEOUT_MS))),
      ]);
      const found = await Promise.all(
        databases.map((db) => abortable(searchOne(db, event, limit), limit).catch(() => undefined)),
      );
      return {
        entries: found.flatMap((entries) => entries ?? []),
        unavailable: databases
          .filter((_, index) => found[index] === undefined)
          .map(({ id }) => formatOutboxName(id)),
      };
    },
    async run(signal) {
      // A check that is waiting for an unreachable outbox must not delay the shutdown.
      for (const db of databases)
        void repeat(
          { name: `Checking ${formatOutboxName(db.id)}`, intervalMs: CHECK_INTERVAL_MS, signal },
          () => checkAndRest(db),
        );
      if (!signal.aborted) await once(signal, "abort");
    },
  };
}
