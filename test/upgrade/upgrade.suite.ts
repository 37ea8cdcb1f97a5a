import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { DesiredState } from "#gen/weir/admin/v1/consumer_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";

import { startCommand } from "../support/cli/command.ts";
import { createClients } from "../support/server/clients.ts";
import { POISON, publish } from "../support/server/poison.ts";
import { silentLogger } from "../support/logger.ts";
import { hasHistory } from "../support/repository.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { install } from "./installation.ts";
import { isAtLeast, LATEST_RELEASE, type Release, type Released } from "../support/programs/released.ts";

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
/** The ids of the events that the release acknowledges and does not store, batch by batch. */
const BACKLOG = [1, 3, 100].map((size) => Array.from({ length: size }, (_, at) => `backlog-${size}-${at}`));

let released: Released;
let sdk: Sdk;
let weir: Weir;
let consumer: { readonly name: string };
let client: Awaited<ReturnType<typeof connect>>;
let before: Awaited<ReturnType<typeof readEverything>>;
let tailCursor: string | undefined;
let file: string;
/** May only publish. It is an API key if the release has those, and otherwise a JWT. */
let publisherToken: string;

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

/** The id and payload of each stored event of the backlog. */
async function storedBacklog(): Promise<string[][]> {
  const pages = await Array.fromAsync(client.search.exportEvents({ filter: 'id = "backlog-*"' }));
  return pages
    .flatMap(({ events }) => events)
    .map(({ cloudEvent }) => [cloudEvent!.id, Buffer.from(cloudEvent!.data.value as string).toString()]);
}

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

async function writeAndUpgrade(version: Release, stack: AsyncDisposableStack): Promise<void> {
  const installation = stack.use(await install(version));
  const { databaseUrl, env } = installation;
  ({ released } = installation);
  consumer = { name: `consumers/${env.WEIR_PERSIST_GROUP}` };
  const modules = await Promise.all(
    ["index", "admin", "tail"].map((name) => import(join(released.root, `sdk/${name}.ts`))),
  );
  sdk = Object.assign({}, ...modules) as Sdk;

  // rolling.suite.ts runs the latest release as separate processes.
  const serve = version === LATEST_RELEASE;
  weir = stack.use(await startWeir({ root: released.root, databaseUrl, env, serve }));
  const oldWorker = serve ? undefined : await weir.startWorker();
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
  await publish(installation, POISON);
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
  for (const ids of BACKLOG)
    await client.ingest.batchCreateEvents({
      events: ids.map((id) => event(id, { datacontenttype: "text/plain", data: `café ${id}` })),
    });
  before = await readEverything();
  if (isAtLeast(version, "0.4.0")) {
    const { apiKeys } = createClients(weir.baseUrl, await weir.token());
    const scopes = ["events.write"];
    publisherToken = (await apiKeys.createApiKey({ apiKeyId: "publisher", apiKey: { scopes } })).secret;
  } else publisherToken = await weir.token({ scope: "events.write" });

  await Promise.all([weir.server.stop(), oldWorker?.stop()]);
  await migrate({ url: databaseUrl, logger: silentLogger });
  weir = stack.use(await startWeir({ databaseUrl, env, serve, workers: !serve }));
  client = await connect(weir);
}

/** Declares the tests of an upgrade from each version, on the calling file's event log. */
export function describeUpgrades(versions: readonly Release[]): void {
  describe.runIf(hasHistory()).each(versions)("after an upgrade from %s", (version) => {
    declareTests(version);
  });
}

function declareTests(version: Release): void {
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
    expect(await storedBacklog()).toEqual([]);
    await client.admin.consumers.resumeConsumer(consumer);
    const next = client.tails
      .tail({ cursor: tailCursor!, signal: AbortSignal.timeout(60_000) })
      [Symbol.asyncIterator]();
    expect((await next.next()).value.cloudEvent.id).toBe("while-paused");
    await next.return?.();
  }, 90_000);

  it("the batches that it acknowledged and did not store are stored whole", async () => {
    const expected = BACKLOG.flat().map((id) => [id, `café ${id}`]);
    await expect.poll(storedBacklog, SLOW).toHaveLength(expected.length);
    expect(await storedBacklog()).toEqual(expect.arrayContaining(expected));
  }, 90_000);

  it("a publisher's API key or token works, with the same scopes", async () => {
    const { ingest, search } = sdk.createWeirClient({ baseUrl: weir.baseUrl, token: publisherToken });
    const { receipt } = await ingest.createEvent({ event: event("with-key"), waitFor: Stage.STORED });
    expect(receipt!.stage).toBe(Stage.STORED);
    await expect(search.searchEvents({})).rejects.toMatchObject({ code: Code.PermissionDenied });
  });

  it("`weir send` accepts its resume file and sends nothing twice", async () => {
    const { code } = await startCommand(["send", file], { cwd: released.root, env: await cliEnv() }).ended;
    await client.ingest.createEvent({ event: event("after-send"), waitFor: Stage.STORED });
    const { search } = createClients(weir.baseUrl, await weir.token());
    const { stations } = await search.getEventJourney({ name: "events/%2Fupgrade:sent" });
    expect([code, stations.filter(({ station }) => station.case === "accepted").length]).toEqual([0, 1]);
  });
}
