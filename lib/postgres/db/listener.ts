import { randomBytes } from "node:crypto";
import { callbackify } from "node:util";
import type pg from "pg";

import { Client } from "#postgres-client/client.ts";
import { type Logger } from "#runtime/log.ts";
import { type Activity } from "#runtime/periodic.ts";

import { inspectConnection } from "./sessions/connection.ts";
import { guardSession } from "./sessions/dead-sessions.ts";
import { UnsupportedDatabaseError } from "./errors.ts";
import { VerifiedPool } from "./sessions/verified-pool.ts";

/**
 * The one connection on which a process listens to a database. Its activity is a notification on any open channel, or the
 * start of listening, and it is never quiet while it does not listen.
 */
export interface Listener extends Activity {
  /**
   * @param channel a constant that is a valid unquoted SQL identifier.
   * @param onNotify is called for every notification, and without a payload whenever listening begins, because some may
   * have been missed.
   */
  on(channel: string, onNotify: (payload?: string) => void): ChannelListener;
  /** Passes a notification of this process to its open channels at once, whether or not the connection listens. */
  deliver(channel: string, payload: string): void;
  /**
   * A channel on which no other process listens. If a transaction sends "begin" and "end" on it, this listener ignores the
   * notifications between the two. The sender's process id would not identify them, because a pooler or the operating system
   * can give that id to another process's session.
   */
  readonly echoChannel: string;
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

const TIMEOUT_MS = 5_000;
const RETRY_MS = 1_000;
/** A connection that only listens cannot tell a quiet database from a lost one, and TCP keepalive ends at a proxy. */
const PING_MS = 10_000;
/** A pooler's mode rarely changes. */
const UNSUPPORTED_RETRY_MS = 60_000;

/**
 * Listens on a connection of its own, which is open while any channel is. Behind a transaction pooler it warns and does
 * not listen, because the backend would pass to other clients.
 *
 * @param url of a primary. Replicas do not support LISTEN.
 */
export function createListener(
  url: string,
  log: Logger,
  { connectTimeoutMs = TIMEOUT_MS, pingMs = PING_MS } = {},
): Listener {
  const pool = new VerifiedPool({
    Client,
    connectionString: url,
    application_name: "weir listener",
    max: 1,
    connectionTimeoutMillis: connectTimeoutMs,
    query_timeout: TIMEOUT_MS,
    idleTimeoutMillis: 0,
    verify: callbackify(async (client: pg.PoolClient) => {
      const { pooling } = await inspectConnection(client, url, connectTimeoutMs);
      if (pooling === "transaction")
        throw new UnsupportedDatabaseError("LISTEN does not work through a pooler in transaction mode.");
      await guardSession(client, url);
    }),
  });
  // The listener notices that its connection has ended.
  pool.on("connect", (client) => client.on("error", () => {})).on("error", () => {});
  return listenOn(pool, log, { pingMs, closesUnused: true });
}

/** What one connection listens to. */
interface Listening {
  readonly client: pg.PoolClient;
  /** Those who have been told that listening has begun. */
  readonly told: Set<Subscriber>;
  channels: ReadonlySet<string>;
}

/**
 * Listens on the only connection of a pool, which others can use for short statements. It listens again when the pool
 * replaces the connection, closes one that stops answering, and logs one warning per outage.
 */
export function listenOn(
  pool: pg.Pool,
  log: Logger,
  { pingMs = PING_MS, closesUnused = false } = {},
): Listener {
  const subscribers = new Set<Subscriber>();
  let current: Listening | undefined;
  let lastUpdate = Promise.resolve();
  let isQueued = false;
  let timer: NodeJS.Timeout | undefined;
  let hasWarned = false;
  let quietSince = Infinity;
  const echoChannel = `weir_echo_${randomBytes(12).toString("hex")}`;

  function deliver(channel: string, payload: string | undefined): void {
    for (const subscriber of subscribers) {
      if (subscriber.channel !== channel) continue;
      quietSince = performance.now();
      subscriber.onNotify(payload);
    }
  }

  function updateSoon(): void {
    if (isQueued) return;
    isQueued = true;
    lastUpdate = lastUpdate.then(update).catch(onFailure);
  }

  function updateIn(delayMs: number): void {
    clearTimeout(timer);
    timer = setTimeout(updateSoon, Math.max(0, delayMs)).unref();
  }

  /** Makes the connection listen to exactly the open channels. If it does already, this is a ping. */
  async function update(): Promise<void> {
    isQueued = false;
    if (pool.ending || (subscribers.size === 0 && current === undefined)) return;
    const client = await pool.connect();
    const listening = (current = current?.client === client ? current : watch(client));
    const open = Array.from(subscribers, ({ channel }) => channel);
    const wanted = new Set(open.length === 0 ? [] : [echoChannel, ...open]);
    const changes = [
      ...[...wanted].filter((each) => !listening.channels.has(each)).map((channel) => `listen ${channel}`),
      ...[...listening.channels].filter((each) => !wanted.has(each)).map((channel) => `unlisten ${channel}`),
    ];
    let shouldClose = true;
    try {
      if (wanted.size === 0 && closesUnused) return;
      await client.query(changes.join("; ") || "select 1");
      shouldClose = false;
    } finally {
      if (shouldClose) current = undefined;
      client.release(shouldClose);
    }
    listening.channels = wanted;
    if (wanted.size > 0) updateIn(pingMs);
    announce(listening);
  }

  function announce({ channels, told }: Listening): void {
    if (hasWarned) log.info("Receiving PostgreSQL notifications again");
    hasWarned = false;
    for (const subscriber of subscribers) {
      if (told.has(subscriber) || !channels.has(subscriber.channel)) continue;
      told.add(subscriber);
      quietSince = performance.now();
      subscriber.onNotify();
    }
  }

  function watch(client: pg.PoolClient): Listening {
    // Listening wakes the subscribers, whose statements may be what keeps closing the connection.
    const retryAt = performance.now() + RETRY_MS;
    client.once("error", warn).once("end", () => {
      if (current?.client !== client) return;
      current = undefined;
      updateIn(retryAt - performance.now());
    });
    let echoingPid: number | undefined;
    client.on("notification", ({ channel, payload, processId }) => {
      if (channel === echoChannel) echoingPid = payload === "begin" ? processId : undefined;
      else if (processId === echoingPid) quietSince = performance.now();
      else deliver(channel, payload);
    });
    return { client, told: new Set(), channels: new Set() };
  }

  function onFailure(error: unknown): void {
    if (pool.ending) return;
    updateIn(error instanceof UnsupportedDatabaseError ? UNSUPPORTED_RETRY_MS : RETRY_MS);
    // A connection that was only busy still listens.
    if (current === undefined) warn(error);
  }

  function warn(error: unknown): void {
    if (hasWarned || subscribers.size === 0) return;
    log.warn("Cannot receive PostgreSQL notifications; relying on polling", { error });
    hasWarned = true;
  }

  return {
    deliver,
    echoChannel,
    get quietSince() {
      return current !== undefined && current.told.size > 0 ? quietSince : Infinity;
    },
    on(channel, onNotify) {
      const subscriber = { channel, onNotify };
      return {
        open() {
          if (subscribers.has(subscriber)) return;
          subscribers.add(subscriber);
          updateSoon();
        },
        close() {
          current?.told.delete(subscriber);
          if (subscribers.delete(subscriber)) updateSoon();
        },
      };
    },
  };
}
