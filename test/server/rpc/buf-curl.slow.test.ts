import { execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { globSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { type Receiver, startReceiver } from "../../support/deliveries/receiver.ts";
import { poisonedOutbox } from "../../support/outbox/application.ts";
import { createTenantClients } from "../../support/tenants.ts";
import { tierOf } from "../../support/tiers.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { publish, sql } from "../../support/server/poison.ts";
import { loadReference, type Reference } from "../openapi/reference.ts";
import { CANCELLED_ERASURE, ERASURE_METHODS } from "./erasure-methods.ts";
import { CURRENT_KEY, KEY_METHODS } from "./key-methods.ts";
import { SOURCE_METHODS } from "./source-methods.ts";
import { OUTBOX_METHODS } from "./outbox-methods.ts";
import { TENANT_METHODS } from "./tenant-methods.ts";
import { DELIVERY_METHODS, deliverySetup, type MethodCase } from "./delivery-methods.ts";

const ROOT = join(import.meta.dirname, "../../..");
/** npm's wrapper would start Node.js for every call. */
const [BUF = join(ROOT, "node_modules/.bin/buf")] = globSync(
  join(ROOT, `node_modules/@bufbuild/buf-${process.platform}-*/bin/buf`),
);

const EVENT = {
  id: "1",
  source: "/buf-curl",
  specVersion: "1.0",
  type: "com.example.tried",
  attributes: { time: { ceTimestamp: new Date().toISOString() } },
  textData: "12345",
};
const NAME = "events/%2Fbuf-curl:1";
const TYPE = `eventTypes/${EVENT.type}`;

let weir: Weir;
let token: string;
let reference: Reference;
let receiver: Receiver;
let outbox: Awaited<ReturnType<typeof poisonedOutbox>>;
/** The ids of two redrives. */
const [OPEN, ENDED] = [1, 2].map((last) => `00000000-0000-4000-8000-00000000000${last}`);
/** A dead letter's name. */
let deadLetter: string;
beforeAll(async () => {
  outbox = await poisonedOutbox();
  // No redrive or deliver role, so that the redrives and recoveries stay as the tests leave them.
  weir = await startWeir({
    workers: true,
    env: {
      WEIR_OUTBOXES: `shop=${outbox.relayUrl}`,
      WEIR_WORKER_ROLES: "persist,index,maintain",
      WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
      WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
    },
  });
  token = await weir.token({ isLongest: true });
  receiver = await startReceiver();
  reference = await loadReference(weir.baseUrl);
  const call = async (method: string, message: object): Promise<void> =>
    expect(await reference.post(`/${method}`, token, message)).toMatchObject({ status: 200 });
  for (const [method, message] of deliverySetup(EVENT.source, receiver.url)) await call(method, message);
  await call("weir.v1.IngestService/CreateEvent", { event: EVENT });
  await vi.waitFor(() => call("weir.v1.SearchService/GetEvent", { name: NAME }), {
    timeout: 20_000,
    interval: 200,
  });
  const [offset] = await publish(weir, [{ partition: 1, value: Buffer.from("no event") }]);
  deadLetter = `deadLetters/${weir.group}:${weir.topic}:1:${offset}`;
  await vi.waitFor(() => call("weir.admin.v1.DeadLetterAdminService/GetDeadLetter", { name: deadLetter }), {
    timeout: 20_000,
    interval: 200,
  });
  await sql(weir, CANCELLED_ERASURE);
  await sql(
    weir,
    `insert into admin.redrive (id, group_id, state, filter, max_per_second, dry_run, started_by, snapshot_time, ended_at)
     values ($1, $3, 'PAUSED', '', 10, false, 'alice', now(), null),
       ($2, $3, 'CANCELLED', '', 10, false, 'alice', now(), now())`,
    [OPEN, ENDED, weir.group],
  );
});
afterAll(async () => {
  await weir[Symbol.asyncDispose]();
  await outbox[Symbol.asyncDispose]();
  await receiver[Symbol.asyncDispose]();
});

/** Runs buf curl from the repository root, as a user would, and returns its output. */
async function buf(...args: readonly string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(BUF, ["curl", ...args], { cwd: ROOT });
  return stdout;
}

async function curl(
  flags: readonly string[],
  method: string,
  message: object,
  bearer = token,
): Promise<unknown> {
  const header = `Authorization: Bearer ${bearer}`;
  const data = JSON.stringify(message);
  return JSON.parse(await buf(...flags, "--header", header, "--data", data, `${weir.baseUrl}/${method}`));
}

/** The name of the group that stores the events. */
function consumer(): string {
  return `consumers/${weir.group}`;
}

const eventsTopic = expect.stringMatching(/^(test\.|postgres~)events/) as string;

/** Every unary method, with a request and the expected response. */
const METHODS: Readonly<Record<string, MethodCase>> = {
  ...DELIVERY_METHODS,
  ...ERASURE_METHODS,
  ...KEY_METHODS,
  ...SOURCE_METHODS,
  ...OUTBOX_METHODS,
  ...TENANT_METHODS,
  "grpc.health.v1.Health/Check": [{ service: "weir.v1.IngestService" }, { status: "SERVING" }],
  "grpc.health.v1.Health/List": [{}, { statuses: { "": { status: "SERVING" } } }],
  "weir.admin.v1.AuditService/ListAuditEntries": [{}, {}],
  "weir.admin.v1.ConsumerAdminService/ListConsumers": [
    {},
    { consumers: [{ desiredState: "DESIRED_STATE_RUNNING", generation: "1" }] },
  ],
  "weir.admin.v1.ConsumerAdminService/GetConsumer": [
    () => ({ name: consumer() }),
    { consumer: { members: [{ worker: expect.any(String) as string }], partitions: [{}, {}, {}] } },
  ],
  "weir.admin.v1.ConsumerAdminService/PauseConsumer": [
    () => ({ name: consumer() }),
    { changed: true, from: "DESIRED_STATE_RUNNING", consumer: { desiredState: "DESIRED_STATE_PAUSED" } },
  ],
  "weir.admin.v1.ConsumerAdminService/ResumeConsumer": [
    () => ({ name: consumer() }),
    { changed: true, consumer: { desiredState: "DESIRED_STATE_RUNNING" } },
  ],
  "weir.admin.v1.ConsumerAdminService/StopConsumer": [
    // ClearCheckpoints needs the worker to have left the group.
    () => ({ name: consumer(), wait: "25s" }),
    { changed: true, consumer: { desiredState: "DESIRED_STATE_STOPPED" } },
  ],
  "weir.admin.v1.ConsumerAdminService/ClearCheckpoints": [
    () => ({ name: consumer() }),
    { cleared: [{ topic: eventsTopic }, {}] },
  ],
  "weir.admin.v1.ConsumerAdminService/RestartConsumer": [
    () => ({ name: consumer(), earliest: {} }),
    { seeks: [{ topic: eventsTopic }, {}, {}] },
  ],
  "weir.admin.v1.ConsumerAdminService/StartConsumer": [
    () => ({ name: consumer() }),
    { changed: true, consumer: { desiredState: "DESIRED_STATE_RUNNING" } },
  ],
  "weir.admin.v1.DeadLetterAdminService/GetDeadLetter": [
    () => ({ name: deadLetter }),
    { deadLetter: { reason: "UNKNOWN_MODE", record: { value: "bm8gZXZlbnQ=" } } },
  ],
  "weir.admin.v1.AccountingService/GetStorage": [{}, { bytes: expect.stringMatching(/^[1-9]/) as string }],
  "weir.admin.v1.AccountingService/AcknowledgeLoss": [{}, {}],
  "weir.admin.v1.StatusService/GetStatus": [{}, {}],
  "weir.admin.v1.DeadLetterAdminService/GetDeadLetterDepth": [{}, { total: "1", letterTopicRecords: "1" }],
  "weir.admin.v1.DeadLetterAdminService/ListDeadLetters": [
    { reason: "UNKNOWN_MODE" },
    { deadLetters: [{ reason: "UNKNOWN_MODE", preview: "bm8gZXZlbnQ=" }], scanned: "1" },
  ],
  "weir.admin.v1.DeadLetterAdminService/ReplayDeadLetters": [
    () => ({ names: [deadLetter] }),
    { plan: [{ action: "REPLAY_ACTION_REPLAY", attempt: 1 }], dryRun: true },
  ],
  "weir.admin.v1.DeadLetterAdminService/ResolveDeadLetters": [{ all: true }, { resolved: "1", dryRun: true }],
  "weir.admin.v1.DeadLetterAdminService/StartRedrive": [
    {},
    { redrive: { dryRun: true, maxPerSecond: 1_000, counts: { replayed: "1" } } },
  ],
  "weir.admin.v1.DeadLetterAdminService/GetRedrive": [
    { name: `redrives/${ENDED}` },
    { redrive: { state: "REDRIVE_STATE_CANCELLED", startedBy: "alice" } },
  ],
  "weir.admin.v1.DeadLetterAdminService/ListRedrives": [
    { pageSize: 2 },
    { redrives: [{ maxPerSecond: 10 }, { maxPerSecond: 10 }] },
  ],
  "weir.admin.v1.DeadLetterAdminService/PauseRedrive": [
    { name: `redrives/${OPEN}` },
    { redrive: { state: "REDRIVE_STATE_PAUSED" } },
  ],
  "weir.admin.v1.DeadLetterAdminService/ResumeRedrive": [
    { name: `redrives/${OPEN}` },
    { redrive: { state: "REDRIVE_STATE_RUNNING" } },
  ],
  "weir.admin.v1.DeadLetterAdminService/CancelRedrive": [
    { name: `redrives/${ENDED}` },
    { redrive: { state: "REDRIVE_STATE_CANCELLED" } },
  ],
  "weir.v1.IngestService/CreateEvent": [
    { event: EVENT },
    { receipt: { name: NAME, partitionKey: "/buf-curl", stage: "STAGE_ACCEPTED" } },
  ],
  "weir.v1.IngestService/ValidateEvent": [
    { event: { ...EVENT, id: "" } },
    { violations: [{ field: "event.id", reason: "INVALID_ATTRIBUTES" }] },
  ],
  "weir.v1.IngestService/BatchCreateEvents": [
    { events: [EVENT, { ...EVENT, id: "" }] },
    {
      results: [
        { receipt: { name: NAME } },
        { error: { code: 3, details: [{ reason: "INVALID_ATTRIBUTES" }, {}] } },
      ],
    },
  ],
  "weir.v1.EventTypeService/UpdateEventType": [
    { eventType: { name: TYPE, schema: "false" }, updateMask: "schema" },
    { eventType: { type: EVENT.type, schema: "false" } },
  ],
  "weir.v1.EventTypeService/GetEventType": [{ name: TYPE }, { eventType: { name: TYPE, recentCount: "1" } }],
  "weir.v1.EventTypeService/ListEventTypes": [{ query: "tried" }, { eventTypes: [{ name: TYPE }] }],
  "weir.v1.EventTypeService/InferSchema": [{ name: TYPE }, { sampled: 1 }],
  "weir.v1.EventTypeService/CheckEvents": [{ name: TYPE }, { checked: 1, invalid: 1 }],
  "weir.v1.EventTypeService/DeleteEventType": [{ name: TYPE }, { eventType: { name: TYPE } }],
  "weir.v1.OverviewService/GetOverview": [
    {},
    { count: "1", sources: [{ value: "/buf-curl", count: "1" }], staleness: "0s" },
  ],
  "weir.v1.SearchService/GetEvent": [
    { name: NAME },
    { event: { name: NAME, cloudEvent: { textData: "12345" } } },
  ],
  "weir.v1.SearchService/GetEventJourney": [
    { name: NAME },
    // Earlier cases may have sent the event again.
    {
      event: { name: NAME },
      stations: expect.arrayContaining(
        [{ accepted: { principal: "alice" } }, { stored: {} }].map((each) => expect.objectContaining(each)),
      ) as unknown,
    },
  ],
  "weir.v1.SearchService/GetEventChain": [{ name: NAME }, { events: [{ event: { name: NAME } }] }],
  "weir.v1.SearchService/WaitForEvent": [
    { name: NAME, stage: "STAGE_FANNED_OUT" },
    { stage: "STAGE_FANNED_OUT", deliveries: ["subscriptions/queue/deliveries/1"] },
  ],
  "weir.v1.SearchService/SearchEvents": [
    { pageSize: 1, filter: 'source = "/buf-curl" time >= now-1h' },
    {
      events: [{ name: NAME, dataSize: "5" }],
      facets: [{ field: "type", values: [{ value: "com.example.tried", count: "1" }] }, {}, {}, {}, {}],
      histogram: { interval: "1s", buckets: [{ count: "1" }] },
      total: { count: "1" },
    },
  ],
};

/** The streaming methods, which have their own tests below. */
const STREAMS = [
  "grpc.health.v1.Health/Watch",
  "grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
  "grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
  "weir.admin.v1.AccountingService/AuditLog",
  "weir.v1.IngestService/StreamEvents",
  "weir.v1.SearchService/AggregateEvents",
  "weir.v1.SearchService/ExportEvents",
  "weir.v1.TailService/TailEvents",
];

const CURRENT_TENANT = "weir.v1.TenantService/GetCurrentTenant";

describe("plain JSON, as /openapi.json describes it", () => {
  const own = Object.entries(METHODS).filter(([method]) => method.startsWith("weir."));
  it.each(own)("calls %s", async (method, [message, expected]) => {
    const request = typeof message === "function" ? (message as () => object)() : message;
    expect(reference.requestFaults(`/${method}`, request)).toEqual([]);
    expect(await reference.post(`/${method}`, token, request)).toMatchObject({ status: 200, body: expected });
  });
});

describe("buf curl", () => {
  it("lists every method, and each has a test", async () => {
    const listed = (await buf("--list-methods", weir.baseUrl)).trim().split("\n");
    expect(listed.toSorted()).toEqual(
      [...Object.keys(METHODS), ...STREAMS, CURRENT_TENANT, CURRENT_KEY].toSorted(),
    );
  });

  // Each call costs half a second, so only buf-curl.release.test.ts calls every method, and has every variant.
  const isRelease = tierOf(expect.getState().testPath!) === "release";
  const called = Object.entries(METHODS).filter(
    ([method]) => isRelease || /SearchEvents|Check$/.test(method),
  );
  it.each(called)("calls %s through reflection", async (method, [message, expected]) => {
    const request = typeof message === "function" ? (message as () => object)() : message;
    expect(await curl(["--reflect"], method, request)).toMatchObject(expected);
  });

  it("calls with a tenant token", async () => {
    const { token: secret } = await createTenantClients(weir, "globex");
    expect(await curl(["--reflect"], CURRENT_TENANT, {}, secret)).toMatchObject({
      tenant: { name: "tenants/globex" },
    });
  });

  it.each([
    "--reflect --reflect-protocol grpc-v1alpha",
    "--reflect --protocol grpc",
    "--reflect --protocol grpcweb",
    "--schema proto",
    ...(isRelease ? ["--schema .", "--schema proto --http2-prior-knowledge"] : []),
  ])("calls with %s", async (flags) => {
    const [message, expected] = METHODS["weir.v1.SearchService/GetEvent"]!;
    expect(await curl(flags.split(" "), "weir.v1.SearchService/GetEvent", message)).toMatchObject(expected);
  });

  it.each([
    ["reflection", []],
    ["--schema proto", ["--schema", "proto"]],
  ])("streams events using %s and gets a response for each", async (_, flags) => {
    const sent = [1, 2, 3].map((sequence) => JSON.stringify({ sequence, event: EVENT })).join("\n");
    const url = `${weir.baseUrl}/weir.v1.IngestService/StreamEvents`;
    const bearer = `authorization: Bearer ${await weir.token()}`;
    const args = ["curl", ...flags, "--http2-prior-knowledge", "-H", bearer, "--data", "@-", url];
    const call = spawn(BUF, args, { cwd: ROOT });
    call.stdin.end(sent);
    const [output, [code]] = await Promise.all([call.stdout.toArray(), once(call, "exit")]);
    expect(code).toBe(0);
    const responses = Buffer.concat(output as Buffer[]).toString();
    expect(responses.match(/"credit": ?\d+/g)).toHaveLength(4);
    expect(responses.match(/"receipt"/g)).toHaveLength(3);
  });

  it("audits the log, with one message per partition", async () => {
    const url = `${weir.baseUrl}/weir.admin.v1.AccountingService/AuditLog`;
    const output = await buf("-H", `authorization: Bearer ${token}`, "--data", "{}", url);
    const messages = JSON.parse(`[${output.trim().replaceAll("}\n{", "},{")}]`) as Record<string, unknown>[];
    expect(messages.map(({ topic, group }) => [topic, group])).toEqual(
      Array(3).fill([weir.topic, weir.group]),
    );
    expect(messages).toContainEqual(
      expect.objectContaining({ stored: "1", highWater: expect.any(String) as string }),
    );
    expect(messages.filter(({ unaccounted }) => unaccounted !== undefined)).toEqual([]);
  });

  it("exports events, with their data", async () => {
    const url = `${weir.baseUrl}/weir.v1.SearchService/ExportEvents`;
    const data = JSON.stringify({ filter: 'source = "/buf-curl"', orderBy: "time" });
    const output = await buf("-H", `authorization: Bearer ${token}`, "--data", data, url);
    expect(JSON.parse(output)).toMatchObject({
      events: [{ name: NAME, cloudEvent: { textData: "12345" } }],
      nextPageToken: expect.stringMatching(/^[\w-]+$/) as string,
    });
  });

  it("follows events as they are stored", async () => {
    const url = `${weir.baseUrl}/weir.v1.TailService/TailEvents`;
    const data = JSON.stringify({ last: 1, filter: 'source = "/buf-curl"', withData: true });
    const bearer = `authorization: Bearer ${token}`;
    const follow = spawn(BUF, ["curl", "-H", bearer, "--data", data, url], { cwd: ROOT });
    const exited = once(follow, "exit");
    let output = "";
    follow.stdout.on("data", (chunk: Buffer) => (output += chunk.toString()));
    await vi.waitFor(() => expect(output.trim()).toMatch(/}\s*{[^]*}$/), { timeout: 20_000 });
    follow.kill();
    await exited;
    expect(JSON.parse(`[${output.trim().replaceAll("}\n{", "},{")}]`)).toMatchObject([
      { opened: { cursor: expect.stringMatching(/^[\w-]+$/) as string } },
      { batch: { events: [{ name: NAME, cloudEvent: { textData: "12345" } }] } },
    ]);
  });

  it("watches health", async () => {
    const url = `${weir.baseUrl}/grpc.health.v1.Health/Watch`;
    const watch = spawn(BUF, ["curl", "--data", '{"service":"weir.v1.SearchService"}', url], { cwd: ROOT });
    const exited = once(watch, "exit");
    const [first] = (await once(watch.stdout, "data")) as [Buffer];
    expect(JSON.parse(first.toString())).toEqual({ status: "SERVING" });
    watch.kill();
    await exited;
  });

  it("reports a rejection in the exit code and in readable details", async () => {
    const read = await weir.token({ scope: "events.read" });
    const rejected = curl(["--reflect"], "weir.v1.IngestService/CreateEvent", { event: EVENT }, read);
    const { code, stderr } = await rejected.then(
      () => expect.fail("accepted"),
      (error: unknown) => error as { code: number; stderr: string },
    );
    // buf exits with eight times the gRPC code, here PERMISSION_DENIED.
    expect(code).toBe(7 * 8);
    expect(JSON.parse(stderr)).toMatchObject({
      code: "permission_denied",
      message: "The token lacks the scope events.write, which this call needs.",
      details: [{ type: "google.rpc.ErrorInfo", debug: { reason: "SCOPE_MISSING", domain: "weir" } }],
    });
  });
});
