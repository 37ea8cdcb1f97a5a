import { type MessageInitShape } from "@bufbuild/protobuf";
import { afterAll, beforeAll } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { decodeTailCursor } from "#core/tail/cursor.ts";
import {
  type TailEventsRequestSchema,
  type TailEventsResponse,
  type TailHeartbeat,
} from "#gen/weir/v1/tail_pb.ts";
import { type Event } from "#gen/weir/v1/event_pb.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { type Database } from "#postgres/db/pool.ts";
import { createProgressHints } from "#postgres/log/progress-hints.ts";
import { transaction } from "#postgres/db/tx.ts";

import { type EventSketch, openDatabase, sketchEvent } from "../postgres/fixture.ts";
import { silentLogger } from "../logger.ts";
import { startWeir, type Weir, type WeirOptions } from "../weir.ts";
import { type Clients, createClients, type Protocol } from "./clients.ts";

/** A TailEvents request. */
export type TailRequest = MessageInitShape<typeof TailEventsRequestSchema>;

/**
 * A Weir without workers. The test writes to the database as a worker would, so it controls what is stored and when.
 */
export interface TailSuite {
  readonly weir: Weir;
  readonly db: Database;
  readonly token: string;
  readonly clients: Clients;
  clientsBy(protocol: Protocol): Clients;
  /**
   * Stores events at the next offsets of their partitions (default 0) and advances the checkpoints in the same
   * transaction.
   */
  store(...sketches: readonly Partial<EventSketch>[]): Promise<readonly StoredEvent[]>;
  /** Reads a server metric by its name and labels. */
  metric(name: string): Promise<number>;
}

/** Starts a Weir for the test file. */
export function useTails(options: WeirOptions = {}): TailSuite {
  let weir: Weir;
  let db: Database;
  let token: string;
  beforeAll(async () => {
    weir = await startWeir(options);
    db = openDatabase(weir.databaseUrl, { statementTimeoutMs: 60_000 });
    token = await weir.token();
  });
  afterAll(async () => {
    await db[Symbol.asyncDispose]();
    await weir[Symbol.asyncDispose]();
  });
  return {
    get weir() {
      return weir;
    },
    get db() {
      return db;
    },
    get token() {
      return token;
    },
    get clients() {
      return createClients(weir.baseUrl, token);
    },
    clientsBy: (protocol) => createClients(weir.baseUrl, token, protocol),
    store: createStore(() => ({ weir, db })),
    metric: async (name) => metricOf(weir, name),
  };
}

/** Creates a function that stores events as a worker would. */
export function createStore(suite: () => { readonly weir: Weir; readonly db: Database }): TailSuite["store"] {
  const ends = new Map<number, bigint>();
  return async (...sketches) => {
    const { weir, db } = suite();
    const { topic } = weir;
    const events = sketches.map((sketch) => {
      const { partition = 0 } = sketch;
      const offset = sketch.offset ?? ends.get(partition) ?? 0n;
      ends.set(partition, offset + 1n);
      return sketchEvent({ ...sketch, partition, topic, offset });
    });
    const touched = [...new Set(events.map(({ position }) => position.partition))];
    await transaction(db, async (tx) => {
      await insertEvents(tx, events);
      for (const partition of touched)
        await tx.query({
          text: `insert into consumer.checkpoint as held (group_id, topic, partition, owner, epoch, next_offset, high_water)
            values ($1, $2, $3, 'test', 1, $4, $4) on conflict (group_id, topic, partition)
            do update set next_offset = excluded.next_offset, high_water = excluded.high_water`,
          values: [groupOf(weir), topic, partition, ends.get(partition)],
        });
    });
    const hints = createProgressHints(db, silentLogger);
    for (const partition of touched) hints.passed(partition, ends.get(partition) ?? 0n);
    return events;
  };
}

/** The persist consumer group of a test Weir. */
export function groupOf({ group }: Pick<Weir, "group">): string {
  return group;
}

async function metricOf(weir: Weir, name: string): Promise<number> {
  const page = await weir.metrics();
  const line = page.split("\n").find((each) => each.startsWith(`${name} `));
  return line === undefined ? 0 : Number(line.slice(name.length));
}

/** An open tail, with helpers for reading it. */
export interface OpenTail extends AsyncDisposable {
  /** The cursor of the last message. */
  readonly cursor: string;
  /** The next message of any kind. */
  next(): Promise<TailEventsResponse["message"]>;
  /** The next `count` events, skipping heartbeats. */
  events(count: number): Promise<readonly Event[]>;
  /** The next heartbeat. Throws if another message comes first. */
  heartbeat(): Promise<TailHeartbeat>;
}

/** Opens a tail and reads its first message. */
export async function openTail(
  { tail }: Pick<Clients, "tail">,
  request: TailRequest = {},
): Promise<OpenTail> {
  const caller = new AbortController();
  const messages = tail.tailEvents(request, { signal: caller.signal })[Symbol.asyncIterator]();
  let cursor = "";
  let rest: Event[] = [];
  const next = async (): Promise<TailEventsResponse["message"]> => {
    const { value, done } = await messages.next();
    if (done === true) throw new Error("The tail has ended.");
    const { message } = value;
    if (message.value === undefined) throw new Error("Received an empty message.");
    ({ cursor } = message.value);
    return message;
  };
  const first = await next();
  if (first.case !== "opened") throw new Error(`The first message is ${String(first.case)}.`);
  return {
    get cursor() {
      return cursor;
    },
    next,
    async events(count) {
      const found = rest.splice(0, count);
      while (found.length < count) {
        const message = await next();
        if (message.case === "gap")
          throw new Error(`Unexpected gap of ${String(message.value.missed)} records.`);
        if (message.case === "batch") found.push(...message.value.events);
      }
      rest = found.splice(count);
      return found;
    },
    async heartbeat() {
      const message = await next();
      if (message.case !== "heartbeat")
        throw new Error(`Expected a heartbeat, but received ${String(message.case)}.`);
      return message.value;
    },
    async [Symbol.asyncDispose]() {
      caller.abort();
      await messages.next().catch(() => undefined);
    },
  };
}

/** Reads heartbeats until the tail's cursor reaches an offset. Throws if an event arrives first. */
export async function untilOffset(
  tail: OpenTail,
  topic: string,
  [partition, offset]: readonly [number, bigint],
): Promise<void> {
  for (;;) {
    const cursor = decodeTailCursor(tail.cursor, topic);
    if (cursor.ok && (cursor.value.offsets.get(partition) ?? 0n) >= offset) return;
    await tail.heartbeat();
  }
}

/**
 * Stores events and waits until the server has seen them, because `last` and `from_time` only search up
 * to that point.
 */
export async function storeSeen(
  suite: Pick<TailSuite, "clients" | "store">,
  ...sketches: readonly (Partial<EventSketch> & Pick<EventSketch, "source">)[]
): Promise<readonly StoredEvent[]> {
  const conditions = new Set(sketches.map(({ source }) => `source = "${source}"`));
  await using witness = await openTail(suite.clients, { filter: [...conditions].join(" OR ") });
  const events = await suite.store(...sketches);
  await witness.events(events.length);
  return events;
}

/** Formats an event's position as "partition:offset". */
export function positionOf({ position }: Pick<Event, "position">): string {
  return `${String(position?.partition)}:${String(position?.offset)}`;
}

/** Like {@link positionOf}, for a stored event. */
export function storedPosition({ position }: Pick<StoredEvent, "position">): string {
  return `${position.partition}:${position.offset}`;
}
