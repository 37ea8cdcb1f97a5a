import pg from "pg";

import { type Logger } from "#runtime/log.ts";

import { inspectConnection } from "./connection.ts";
import { UnsupportedDatabaseError } from "./errors.ts";

/** Options for {@link createChannelListener}. */
export interface ChannelListenerOptions {
  /** The URL of the primary. Replicas do not support LISTEN. */
  readonly url: string;
  /** A constant that is a valid unquoted SQL identifier. */
  readonly channel: string;
  /** Shown in pg_stat_activity. */
  readonly applicationName: string;
  /** Called for every notification, and without a payload after every connect because notifications may have been missed. */
  readonly onNotify: (payload?: string) => void;
  readonly log: Logger;
}

/** A dedicated connection that listens on one channel. */
export interface ChannelListener {
  /** Connects, and reconnects whenever the connection is lost, until {@link close} is called. */
  open(): void;
  close(): void;
}

const CONNECT_TIMEOUT_MS = 5_000;
const RETRY_MS = 1_000;
/** A pooler's mode rarely changes. */
const UNSUPPORTED_RETRY_MS = 60_000;

/**
 * Does not connect until it is opened. Logs one warning per outage. Behind a transaction pooler it warns and does not
 * listen, because the backend would pass to other clients.
 */
export function createChannelListener({
  url,
  channel,
  applicationName,
  onNotify,
  log,
}: ChannelListenerOptions): ChannelListener {
  let client: pg.Client | undefined;
  let retry: NodeJS.Timeout | undefined;
  let isOpen = false;
  let hasWarned = false;

  async function connect(): Promise<void> {
    const connection = new pg.Client({
      connectionString: url,
      application_name: applicationName,
      connectionTimeoutMillis: CONNECT_TIMEOUT_MS,
      query_timeout: CONNECT_TIMEOUT_MS,
      keepAlive: true,
      keepAliveInitialDelayMillis: 10_000,
    });
    client = connection;
    const onLost = (error?: unknown): void => {
      if (client !== connection) return;
      client = undefined;
      end(connection);
      if (!hasWarned) log.warn("Cannot receive PostgreSQL notifications; relying on polling", { error });
      hasWarned = true;
      const delayMs = error instanceof UnsupportedDatabaseError ? UNSUPPORTED_RETRY_MS : RETRY_MS;
      retry = setTimeout(() => void connect(), delayMs).unref();
    };
    connection.on("error", onLost).on("end", onLost);
    connection.on("notification", ({ payload }) => onNotify(payload));
    try {
      await connection.connect();
      const { pooling } = await inspectConnection(connection, url, CONNECT_TIMEOUT_MS);
      if (pooling === "transaction")
        throw new UnsupportedDatabaseError("LISTEN does not work through a pooler in transaction mode.");
      await connection.query(`set idle_session_timeout = 0; listen ${channel}`);
    } catch (error) {
      onLost(error);
      return;
    }
    if (client !== connection) return;
    if (hasWarned) log.info("Receiving PostgreSQL notifications again");
    hasWarned = false;
    onNotify();
  }

  return {
    open() {
      if (isOpen) return;
      isOpen = true;
      void connect();
    },
    close() {
      isOpen = false;
      clearTimeout(retry);
      const connection = client;
      client = undefined;
      if (connection !== undefined) end(connection);
    },
  };
}

/** Ignores the error from ending a connection that is broken or was never established. */
function end(client: pg.Client): void {
  client.end().catch(() => undefined);
}
