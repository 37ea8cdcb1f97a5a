import { randomBytes } from "node:crypto";
import pg from "pg";
import { afterAll, beforeAll, expect, vi } from "vitest";

import { SHOW_FEATURE_LEVEL } from "#postgres/db/version-gate.ts";
import { type OutgoingRecord } from "#event-log/log.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { type OwnBroker, startOwnBroker } from "../kafka/own-broker.ts";
import { type LogAddress, openLogOf, readLog } from "../event-log.ts";
import { silentLogger } from "../logger.ts";
import { startWeir, type Weir, type WeirOptions } from "../weir.ts";
import { type Clients, createClients } from "./clients.ts";

/** Publishes raw records in order, as another producer might, and returns their offsets. */
export async function publish(
  weir: LogAddress & Pick<Weir, "topic">,
  records: readonly Partial<OutgoingRecord>[],
  topic: string = weir.topic,
): Promise<readonly bigint[]> {
  await using telemetry = createTelemetry(silentLogger);
  await using eventLog = await openLogOf(weir);
  await using producer = eventLog.createProducer({
    topics: [{ name: topic, maxMessageBytes: 2_097_152 }],
    telemetry,
  });
  const whole = records.map((record): OutgoingRecord => ({
    topic,
    partition: 0,
    key: null,
    value: null,
    headers: [],
    timestamp: Date.now(),
    ...record,
  }));
  const results = await Promise.all(whole.map((record) => producer.publish(record)));
  return results.map((result) => {
    if (result.outcome !== "acknowledged") throw new Error(`not published: ${result.detail}`);
    return result.position.offset;
  });
}

/** Runs one statement on a test server's database. */
export async function sql<R extends pg.QueryResultRow>(
  { databaseUrl }: Pick<Weir, "databaseUrl">,
  text: string,
  values: readonly unknown[] = [],
): Promise<readonly R[]> {
  const client = new pg.Client({ connectionString: databaseUrl });
  await client.connect();
  try {
    await client.query(SHOW_FEATURE_LEVEL);
    return (await client.query<R>(text, [...values])).rows;
  } finally {
    await client.end();
  }
}

const bytes = (text: string): Buffer => Buffer.from(text);

/** Three records that are not events: two on partition 0, and one of 2,000 bytes on partition 1. */
export const POISON: readonly [PoisonRecord, PoisonRecord, PoisonRecord] = [
  {
    partition: 0,
    key: bytes("/shop"),
    value: bytes("no event"),
    headers: [
      ["twice", bytes("a")],
      ["twice", null],
      ["weir-principal", bytes("bob")],
    ],
    timestamp: Date.now() - 5_000,
  },
  {
    partition: 1,
    value: randomBytes(2_000),
    headers: [["content-type", bytes("application/cloudevents+json")]],
  },
  { partition: 0, key: new Uint8Array([0xff, 0]), value: new Uint8Array() },
];

type PoisonRecord = Partial<OutgoingRecord> & { readonly value: Uint8Array };

/** Publishes {@link POISON}, waiting for each record to be dead-lettered before the next. */
export async function publishPoison(suite: Poisoned): Promise<void> {
  for (const [index, record] of POISON.entries()) {
    await publish(suite.weir, [record]);
    await suite.untilListed(index + 1);
  }
}

/**
 * Makes the database reject every event, then publishes `count` numbered events with one key. Returns a function that
 * undoes the rejection.
 */
export async function publishRejected(weir: Weir, count: number): Promise<() => Promise<void>> {
  await sql(
    weir,
    `create or replace function break() returns trigger language plpgsql as $$ begin
       raise exception 'not yet' using errcode = '22023'; end $$;
     create trigger broken before insert on events.event for each row execute function break()`,
  );
  await publish(
    weir,
    Array.from({ length: count }, (_, n) => ({
      key: bytes("/one"),
      value: bytes(`${n}`),
      headers: [
        ["ce_specversion", bytes("1.0")],
        ["ce_id", bytes(`${n}`)],
        ["ce_source", bytes("/one")],
        ["ce_type", bytes("com.example.one")],
        ["ce_time", bytes(new Date().toISOString())],
      ],
    })),
  );
  return async () => void (await sql(weir, "drop trigger broken on events.event"));
}

/** Like {@link usePoisoned}, on a dedicated broker. */
export function usePoisonedBroker(): { readonly suite: Poisoned; readonly broker: () => OwnBroker } {
  let broker: OwnBroker;
  beforeAll(async () => {
    broker = await startOwnBroker();
  }, 120_000);
  afterAll(() => broker[Symbol.asyncDispose]());
  const suite = usePoisoned(() => ({ brokers: broker.address }));
  return { suite, broker: () => broker };
}

/** The fixture for dead-letter tests: a server, its workers and helpers. */
export interface Poisoned {
  readonly weir: Weir;
  readonly clients: Clients;
  /** The workers' consumer group. */
  readonly group: string;
  nameOf(offset: bigint | number, partition?: number, topic?: string, group?: string): string;
  /** Resolves when the index has `count` dead letters. */
  untilListed(count: number): Promise<void>;
  /** The number of records in the events topic. */
  logEnd(): Promise<number>;
  /** Inserts an index row without a record in the dead-letter topic. */
  insertLetter(letter: InsertedLetter): Promise<void>;
}

interface InsertedLetter {
  readonly offset: number;
  /** The offset in partition 0 of the dead-letter topic; unknown by default. */
  readonly letterOffset?: number | bigint;
  readonly topic?: string;
  readonly group?: string;
  readonly attempt?: number;
}

/** Starts a server with workers for the suite, or with `serve` one process for both. */
export function usePoisoned(options: () => WeirOptions = () => ({})): Poisoned {
  let weir: Weir;
  let clients: Clients;
  beforeAll(async () => {
    const chosen = options();
    weir = await startWeir({ workers: chosen.serve !== true, ...chosen });
    clients = createClients(weir.baseUrl, await weir.token());
  });
  afterAll(() => weir[Symbol.asyncDispose]());
  return {
    get weir() {
      return weir;
    },
    get clients() {
      return clients;
    },
    get group() {
      return weir.group;
    },
    nameOf(offset, partition = 0, topic = weir.topic, group = weir.group) {
      return `deadLetters/${group}:${topic}:${partition}:${offset}`;
    },
    async untilListed(count) {
      await vi.waitFor(
        async () => {
          const { total } = await clients.deadLetters.getDeadLetterDepth({});
          expect(total).toBe(BigInt(count));
        },
        { timeout: 45_000, interval: 50 },
      );
    },
    async logEnd() {
      return (await readLog(weir, weir.topic)).length;
    },
    async insertLetter({ offset, letterOffset, topic = weir.topic, group = weir.group, attempt = 0 }) {
      await sql(
        weir,
        `insert into consumer.dead_letter (time, record_time, "offset", partition, attempt, group_id, topic, letter_topic,
          letter_partition, letter_offset, reason, detail)
          values (now(), now(), $1, 0, $2, $3, $4, $5, 0, $6, 'MALFORMED', 'made by a test')`,
        [offset, attempt, group, topic, weir.deadLetterTopic, letterOffset ?? null],
      );
    },
  };
}
