import type pg from "pg";

import { type Logger } from "#runtime/log.ts";
import { type Activity } from "#runtime/periodic.ts";

import { Client } from "./client.ts";
import { inspectConnection } from "./connection.ts";
import { guardSession } from "./dead-sessions.ts";
import { UnsupportedDatabaseError } from "./errors.ts";

/**
 * The one connection on which a process listens to a database. It is open while any of its channels is. Its activity is a
 * notification on any of them, or the start of listening, and it is never quiet while it does not listen.
 */
export interface Listener extends Activity {
  /**
   * @param channel a constant that is a valid unquoted SQL identifier.
   * @param onNotify is called for every notification, and without a payload whenever listening begins, because some may
   * have been missed.
   */
  on(channel: string, onNotify: (payload?: string) => void): ChannelListener;
}

/** Listens on one channel. */
export interface ChannelListener {
  /** Listens, and reconnects whenever the connection is lost, until {@link close} is called. */
  open(): void;
  close(): void;
}

interface Subscriber {
  readonly channel: string;
  readonly onNotify: (payload?: string) => void;
}

const CONNECT_TIMEOUT_MS = 5_000;
const RETRY_MS = 1_000;
/** A connection that only listens cannot tell a quiet database from a lost one, and TCP keepalive ends at a proxy. */
const PING_MS = 10_000;
/** A pooler's mode rarely changes. */
const UNSUPPORTED_RETRY_MS = 60_000;

/**
 * Replaces a connection that stops answering, and logs one warning per outage. Behind a transaction pooler it warns
 * and does not listen, because the backend would pass to other clients.
 *
 * @param url of a primary. Replicas do not support LISTEN.
 */
export function createListener(url: string, log: Logger, pingMs: number = PING_MS): Listener {
  const listeners = new Set<Subscriber>();
  let client: pg.Client | undefined;
  /** Settles when the connection's last statement has ended. */
  let lastStatement: Promise<void>;
  /** Starts the next ping while there is a connection, and otherwise the next attempt to connect. */
  let timer: NodeJS.Timeout | undefined;
  let hasWarned = false;
  let quietSince = Infinity;

  /** Runs a step after the earlier ones, unless the connection is lost by then. */
  function enqueue(step: (connection: pg.Client) => Promise<unknown>): void {
    const connection = client;
    if (connection === undefined) return;
    lastStatement = lastStatement
      .then(async () => void (client === connection && (await step(connection))))
      .catch((error: unknown) => onLost(connection, error));
  }

  function listen(listener: Subscriber): void {
    enqueue(async (connection) => {
      await connection.query(`listen ${listener.channel}`);
      if (hasWarned) log.info("Receiving PostgreSQL notifications again");
      hasWarned = false;
      if (client === connection) quietSince = performance.now();
      if (listeners.has(listener)) listener.onNotify();
    });
  }

  function pingLater(): void {
    timer = setTimeout(() => {
      enqueue(async (connection) => {
        await connection.query("select 1");
        if (client === connection) pingLater();
      });
    }, pingMs).unref();
  }

  function onLost(connection: pg.Client, error?: unknown): void {
    if (client !== connection) return;
    disconnect();
    if (!hasWarned) log.warn("Cannot receive PostgreSQL notifications; relying on polling", { error });
    hasWarned = true;
    const delayMs = error instanceof UnsupportedDatabaseError ? UNSUPPORTED_RETRY_MS : RETRY_MS;
    timer = setTimeout(connect, delayMs).unref();
  }

  function disconnect(): void {
    const connection = client;
    client = undefined;
    quietSince = Infinity;
    clearTimeout(timer);
    // Ending a connection that is broken or was never established may fail.
    connection?.end().catch(() => undefined);
  }

  function connect(): void {
    const connection = new Client({
      connectionString: url,
      application_name: "weir listener",
      connectionTimeoutMillis: CONNECT_TIMEOUT_MS,
      query_timeout: CONNECT_TIMEOUT_MS,
    });
    connection.on("error", (error) => onLost(connection, error)).on("end", () => onLost(connection));
    connection.on("notification", ({ channel, payload }) => {
      if (client === connection) quietSince = performance.now();
      for (const listener of listeners) if (listener.channel === channel) listener.onNotify(payload);
    });
    [client, lastStatement] = [connection, Promise.resolve()];
    enqueue(async () => {
      await connection.connect();
      const { pooling } = await inspectConnection(connection, url, CONNECT_TIMEOUT_MS);
      if (pooling === "transaction")
        throw new UnsupportedDatabaseError("LISTEN does not work through a pooler in transaction mode.");
      await guardSession(connection, url);
    });
    for (const listener of listeners) listen(listener);
    pingLater();
  }

  function add(listener: Subscriber): void {
    if (listeners.has(listener)) return;
    listeners.add(listener);
    if (listeners.size === 1) connect();
    else listen(listener);
  }

  function remove(listener: Subscriber): void {
    if (!listeners.delete(listener)) return;
    if (listeners.size === 0) {
      hasWarned = false;
      disconnect();
    } else if (![...listeners].some(({ channel }) => channel === listener.channel))
      enqueue((connection) => connection.query(`unlisten ${listener.channel}`));
  }

  return {
    get quietSince() {
      return quietSince;
    },
    on(channel, onNotify) {
      const listener = { channel, onNotify };
      return { open: () => add(listener), close: () => remove(listener) };
    },
  };
}
