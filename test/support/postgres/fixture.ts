import { randomUUID } from "node:crypto";
import { connect, createServer, type Socket } from "node:net";
import { once } from "node:events";
import { afterAll, beforeAll } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { parseTimestamp } from "#core/encoding/timestamp.ts";
import { createDatabase, type Database, type DatabaseOptions } from "#postgres/db/pool.ts";

import { freePort } from "../../../dev/process/ports.ts";
import { createTestDatabase, type TestDatabase } from "../database.ts";
import { silentLogger } from "../logger.ts";

/** Connects to a test database. The timeouts allow for a busy machine, so a test of one sets its own. */
export function openDatabase(url: string, options: Partial<DatabaseOptions> = {}): Database {
  return createDatabase({
    url,
    poolSize: 4,
    applicationName: "weir test",
    statementTimeoutMs: 30_000,
    connectTimeoutMs: 10_000,
    logger: silentLogger,
    ...options,
  });
}

/** The same database, with the main pool in place of the probe connection, whose statements may take only one second. */
export function withoutProbeTimeout(db: Database): Database {
  return { ...db, probes: db.pool };
}

/** Gives the suite its own migrated database and a pool. */
export function useDatabase(): { readonly url: string; readonly db: Database } {
  let database: TestDatabase;
  let db: Database;
  beforeAll(async () => {
    database = await createTestDatabase();
    db = openDatabase(database.url);
  });
  afterAll(async () => {
    await db[Symbol.asyncDispose]();
    await database[Symbol.asyncDispose]();
  });
  return {
    get url() {
      return database.url;
    },
    get db() {
      return db;
    },
  };
}

/** The parts of an event that a test cares about. The rest get defaults. */
export interface EventSketch extends Partial<Omit<StoredEvent["event"], "time" | "data">> {
  readonly offset: bigint;
  readonly partition?: number;
  readonly topic?: string;
  readonly time?: string | undefined;
  readonly data?: Uint8Array | undefined;
  readonly acceptTime?: number;
  readonly principal?: string;
}

/** Builds a stored event, by default with the current time and a random id. */
export function sketchEvent(sketch: EventSketch): StoredEvent {
  const { offset, partition, topic, time, data, acceptTime, principal = "alice", ...attributes } = sketch;
  const text = "time" in sketch ? time : new Date().toISOString();
  return {
    event: {
      id: randomUUID(),
      source: "/test",
      type: "com.example.test",
      subject: undefined,
      datacontenttype: undefined,
      dataschema: undefined,
      extensions: new Map(),
      ...attributes,
      time: text === undefined ? undefined : parseTimestamp(text),
      data: data === undefined ? undefined : { bytes: new Uint8Array(data), protoType: undefined },
    },
    acceptTime: acceptTime ?? Date.now(),
    principal,
    traceParent: undefined,
    traceState: undefined,
    position: { topic: topic ?? "events", partition: partition ?? 0, offset },
  };
}

/** A TCP proxy that injects network failures. */
export interface Proxy extends AsyncDisposable {
  /** The database's URL through the proxy. */
  readonly url: string;
  /** Closes every connection and stops listening. */
  cut(): Promise<void>;
  /** Serves new connections again, after `cut` or `silence`. Those that were silenced stay silent. */
  restore(): Promise<void>;
  /** Keeps accepting connections, but forwards nothing in either direction. */
  silence(): void;
  /**
   * Closes the connection the next time a client sends a statement that ends with `text`. "before" does not forward it. "after" forwards it and
   * drops the server's response.
   */
  breakAt(text: string, when: "before" | "after"): void;
}

/** Starts a proxy in front of the server at `url`. */
export async function createProxy(url: string): Promise<Proxy> {
  const target = new URL(url);
  const sockets = new Set<Socket>();
  let silent = false;
  const silenced = new WeakSet<Socket>();
  let breakpoint: { text: string; when: "before" | "after" } | undefined;
  const server = createServer((client) => {
    const upstream = connect(Number(target.port), target.hostname);
    for (const socket of [client, upstream]) {
      sockets.add(socket);
      socket.on("error", () => {});
      socket.on("close", () => {
        sockets.delete(socket);
        client.destroy();
        upstream.destroy();
      });
    }
    let breakOnResponse = false;
    client.on("data", (chunk) => {
      if (silent || silenced.has(client)) return;
      if (breakpoint !== undefined && chunk.includes(`${breakpoint.text}\0`)) {
        const { when } = breakpoint;
        breakpoint = undefined;
        if (when === "before") return void client.destroy();
        breakOnResponse = true;
      }
      upstream.write(chunk);
    });
    upstream.on("data", (chunk) => {
      if (breakOnResponse) client.destroy();
      else if (!silent && !silenced.has(client)) client.write(chunk);
    });
  });
  // Another socket could take an ephemeral port while the proxy is cut.
  const port = await freePort();
  const listen = async (): Promise<void> => {
    server.listen(port, "127.0.0.1");
    await once(server, "listening");
  };
  await listen();
  const cut = async (): Promise<void> => {
    if (!server.listening) return;
    const closed = once(server, "close");
    server.close();
    for (const socket of sockets) socket.destroy();
    await closed;
  };
  target.host = `127.0.0.1:${port}`;
  const proxied = target.href;
  target.href = url;
  return {
    url: proxied,
    cut,
    async restore() {
      if (silent) for (const socket of sockets) silenced.add(socket);
      silent = false;
      if (!server.listening) await listen();
    },
    silence: () => (silent = true),
    breakAt: (text, when) => (breakpoint = { text, when }),
    [Symbol.asyncDispose]: cut,
  };
}
