/** @module-tag kafka */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { DesiredState } from "#gen/weir/admin/v1/consumer_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";

import { startCommand } from "../cli/command.ts";
import { createClients } from "../server/clients.ts";
import { POISON, publish } from "../server/dead-letters/poison.ts";
import { kafkaBrokers } from "../support/event-log.ts";
import { silentLogger } from "../support/logger.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { install } from "./installation.ts";
import { type Released, RELEASES } from "./released.ts";

// A released version writes everything, and its SDK reads it before and after the upgrade. The tests run in order.

type Sdk = typeof import("../../sdk/index.ts") &
  typeof import("../../sdk/admin.ts") &
  typeof import("../../sdk/tail.ts");

const PAYLOADS = {
  json: { datacontenttype: "application/json", data: '{"total": 12345678901234567890, "note": "café"}' },
  binary: { datacontenttype: "application/octet-stream", data: Uint8Array.of(0, 255, 1) },
  empty: {},
};
const SLOW = { timeout: 60_000 };

let released: Released;
let sdk: Sdk;
let weir: Weir;
let consumer: { readonly name: string };
let client: Awaited<ReturnType<typeof connect>>;
let before: Awaited<ReturnType<typeof readEverything>>;
let tailCursor: string | undefined;
let file: string;

async function connect({ baseUrl }: Weir) {
  const options = { baseUrl, token: await weir.token() };
  const weirClient = sdk.createWeirClient(options);
  return {
    ...weirClient,
    admin: sdk.createWeirAdminClient(options),
    tails: sdk.createWeirTailClient(options),
  };
}

const event = (id: string, more = {}) =>
  sdk.cloudEvent({ id, source: "/upgrade", type: "com.example.upgrade", time: new Date(), ...more });
const cliEnv = async () => ({ WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token() });

async function readEverything(pageToken?: string) {
  const first = await client.search.searchEvents({ pageSize: 2 });
  const { deadLetters } = await client.admin.deadLetters.listDeadLetters({});
  return {
    pageToken: pageToken ?? first.nextPageToken,
    firstPage: first.events,
    secondPage: (
      await client.search.searchEvents({ pageSize: 2, pageToken: pageToken ?? first.nextPageToken })
    ).events,
    byWord: (await client.search.searchEvents({ filter: "café data.total > 1" })).events,
    events: await Promise.all(
      Object.keys(PAYLOADS).map((id) => client.search.getEvent({ name: `events/%2Fupgrade:${id}` })),
    ),
    deadLetters: await Promise.all(
      deadLetters.map(({ name }) => client.admin.deadLetters.getDeadLetter({ name })),
    ),
  };
}

async function writeAndUpgrade(version: keyof typeof RELEASES, stack: AsyncDisposableStack): Promise<void> {
  const installation = stack.use(await install(version));
  const { databaseUrl, env } = installation;
  ({ released } = installation);
  consumer = { name: `consumers/${env.WEIR_PERSIST_GROUP}` };
  const modules = await Promise.all(
    ["index", "admin", "tail"].map((name) => import(join(released.root, `sdk/${name}.ts`))),
  );
  sdk = Object.assign({}, ...modules) as Sdk;
  const brokers = kafkaBrokers();

  weir = stack.use(await startWeir({ root: released.root, databaseUrl, brokers, env }));
  const oldWorker = await weir.startWorker();
  client = await connect(weir);
  for (const [id, payload] of Object.entries(PAYLOADS))
    await client.ingest.createEvent(
      { event: event(id, payload), waitFor: Stage.STORED },
      { timeoutMs: 60_000 },
    );
  file = join(released.root, "events.jsonl");
  const line = {
    specversion: "1.0",
    id: "sent",
    source: "/upgrade",
    type: "t",
    time: new Date().toISOString(),
  };
  writeFileSync(file, `${JSON.stringify(line)}\n`);
  await released.run("cli/weir.mjs", ["send", file], await cliEnv());
  await publish({ brokers, topic: env.WEIR_TOPIC_EVENTS }, POISON);
  await vi.waitUntil(
    async () => (await client.admin.deadLetters.listDeadLetters({})).deadLetters.length === 3,
    SLOW,
  );
  await vi.waitUntil(async () => (await client.search.searchEvents({})).events.length === 4, SLOW);

  const tail = client.tails.tail({ last: 1 });
  for await (const _ of tail) {
    tailCursor = tail.cursor;
    break;
  }
  await client.admin.consumers.pauseConsumer({ ...consumer, wait: { seconds: 25n } });
  await client.ingest.createEvent({ event: event("while-paused") });
  before = await readEverything();

  await Promise.all([weir.server.stop(), oldWorker.stop()]);
  await migrate({ url: databaseUrl, logger: silentLogger });
  weir = stack.use(await startWeir({ databaseUrl, brokers, env, workers: true }));
  client = await connect(weir);
}

describe.each(Object.keys(RELEASES) as (keyof typeof RELEASES)[])("after an upgrade from %s", (version) => {
  const stack = new AsyncDisposableStack();
  beforeAll(() => writeAndUpgrade(version, stack), 240_000);
  afterAll(() => stack.disposeAsync(), 60_000);

  it("its events, dead letters and page token read the same through its SDK", async () => {
    expect([before.secondPage, before.byWord, before.deadLetters].map(({ length }) => length)).toEqual([
      2, 1, 3,
    ]);
    const after = await readEverything(before.pageToken);
    // Fields that were added since the release are unknown to its SDK.
    for (const { deadLetter } of after.deadLetters) delete deadLetter!.$unknown;
    expect(after).toEqual(before);
  });

  it("the consumer is still paused, and the tail cursor continues with what was published meanwhile", async () => {
    expect((await client.admin.consumers.getConsumer(consumer)).consumer!.desiredState).toBe(
      DesiredState.PAUSED,
    );
    await client.admin.consumers.resumeConsumer(consumer);
    const next = client.tails
      .tail({ cursor: tailCursor!, signal: AbortSignal.timeout(60_000) })
      [Symbol.asyncIterator]();
    expect((await next.next()).value.cloudEvent.id).toBe("while-paused");
    await next.return?.();
  }, 90_000);

  it("`weir send` accepts its resume file and sends nothing twice", async () => {
    const { code } = await startCommand(["send", file], { cwd: released.root, env: await cliEnv() }).ended;
    await client.ingest.createEvent({ event: event("after-send"), waitFor: Stage.STORED });
    const { search } = createClients(weir.baseUrl, await weir.token());
    const { stations } = await search.getEventJourney({ name: "events/%2Fupgrade:sent" });
    expect([code, stations.filter(({ station }) => station.case === "accepted").length]).toEqual([0, 1]);
  });
});
