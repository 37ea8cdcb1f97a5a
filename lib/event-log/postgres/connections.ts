import { readDatabaseUrl } from "#core/database-url.ts";
import { withPublicText } from "#core/public-text.ts";
import { type Budget } from "#postgres/db/budget/budget.ts";
import { eventLogPools } from "#postgres/db/budget/pools.ts";
import { isUndefinedObject } from "#postgres/db/errors.ts";
import { type Listener } from "#postgres/db/listener.ts";
import { type Notifier } from "#postgres/db/notifier.ts";
import { createDatabase, type Database } from "#postgres/db/pool.ts";
import { type Config } from "#runtime/config.ts";
import { weirCommand } from "#runtime/installation.ts";
import { type Logger } from "#runtime/log.ts";

import { errorText, EventLogError, publicErrorText } from "../errors.ts";
import { type LocalReader } from "./announcer.ts";

/** The log's own connections to Weir's database. */
export interface Connections extends AsyncDisposable {
  /** "PostgreSQL at HOST:PORT", for operators only. */
  readonly destination: string;
  /** For appends and their notifications. */
  readonly appends: Database;
  /** For everything else. */
  readonly requests: Database;
  /** Sends on {@link LOG_CHANNEL}. */
  readonly notifier: Notifier;
  readonly listener: Listener;
  /** The group members that use these connections. */
  readonly readers: Set<LocalReader>;
}

/** SQL: a column that differs after a restart or failover, and does not depend on the session's settings. */
export const SERVER_START = `extract(epoch from pg_postmaster_start_time()) as "serverStart"`;

/** Its payloads are "TOPIC PARTITION" after an append, and "GROUP" when a group's members must share the partitions anew. */
export const LOG_CHANNEL = "weir_event_log";

/**
 * Each prepared statement of the log is planned once, because planning costs more than running it. A plan that is made while
 * the log is nearly empty could scan a whole table, and become slow as the log grows. All statements look rows up by key, so
 * these settings leave the planner only index scans and nested loops.
 */
const PLANNER_SETTINGS = {
  plan_cache_mode: "force_generic_plan",
  enable_seqscan: "off",
  enable_bitmapscan: "off",
  enable_hashjoin: "off",
  enable_mergejoin: "off",
  jit: "off",
};

/** Opens the pools, which connect on first use. Without a budget, they have connections of their own. */
export function openConnections(
  config: Pick<Config, "database">,
  logger: Logger,
  budget?: Pick<Budget, "open">,
): Connections {
  const open = (name: "append" | "log"): Database =>
    budget?.open(name, { settings: PLANNER_SETTINGS }) ??
    createDatabase({ ...eventLogPools(config)[name], settings: PLANNER_SETTINGS, logger });
  const [appends, requests] = [open("append"), open("log")];
  return {
    destination: `PostgreSQL at ${readDatabaseUrl(config.database.url).host || "localhost"}`,
    appends,
    requests,
    notifier: requests.notifierOf(LOG_CHANNEL),
    listener: requests.listener,
    readers: new Set(),
    async [Symbol.asyncDispose]() {
      await Promise.all([appends[Symbol.asyncDispose](), requests[Symbol.asyncDispose]()]);
    },
  };
}

/** Runs `work`, and throws an EventLogError if it fails. `what` begins the message, as in "Creating topic events". */
export async function request<T>(
  { destination }: Pick<Connections, "destination">,
  what: string,
  work: () => Promise<T>,
): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw withPublicText(
      new EventLogError(`${what} failed at ${destination}: ${describeError(error, errorText)}`, {
        cause: error,
      }),
      `${what} failed at PostgreSQL: ${describeError(error)}`,
    );
  }
}

/** An error as one line, with what to do if the schema is missing. */
export function describeError(error: unknown, textOf: (error: unknown) => string = publicErrorText): string {
  return isUndefinedObject(error)
    ? `the database has no event log yet. Run \`${weirCommand("migrate")}\``
    : textOf(error);
}

/** Says that a topic, or a partition of it, does not exist. */
export function describeMissing(topic: string, partition?: number): string {
  return partition === undefined
    ? `the event log has no topic ${topic}`
    : `the event log has no topic ${topic} with a partition ${partition}`;
}
