import { create, type DescMessage, type DescMethod } from "@bufbuild/protobuf";
import { Code, ConnectError, createRouterTransport } from "@connectrpc/connect";
import { beforeEach, describe, expect, test } from "vitest";
import { RedriveSchema } from "../../sdk/gen/weir/admin/v1/dead_letter_pb.ts";
import { ErasureSchema } from "../../sdk/gen/weir/admin/v1/erasure_pb.ts";
import { RetrySelectedDeliveriesRequestSchema } from "../../sdk/gen/weir/v1/delivery_pb.ts";
import { SubscriptionSchema, type SubscriptionService } from "../../sdk/gen/weir/v1/subscription_pb.ts";
import { cloudEvent, createWeirClient, IngestService } from "../../sdk/node.ts";
import { createTransport } from "../../sdk/rpc/transport.ts";
import { createWeirTailClient } from "../../sdk/tail.ts";
import { createTestClient } from "../../sdk/testing.ts";
import { changesSomething, loadMethods } from "../support/sdk/methods.ts";

const EVENT = { id: "1", source: "/shop", type: "t", time: new Date() };
const SUBSCRIPTION = create(SubscriptionSchema, { name: "subscriptions/a" });
const { signal } = new AbortController();

// oxlint-disable-next-line typescript/no-explicit-any -- The tests call the clients as a JavaScript program does.
type Untyped = any;

let warnings: string[];
let sent: string[];
let options: Parameters<typeof createWeirClient>[0];
let weir: Untyped;

beforeEach(() => {
  [warnings, sent] = [[], []];
  const refuse = ({ localName }: DescMethod): Promise<never> => {
    sent.push(localName);
    return Promise.reject(new ConnectError("sent", Code.PermissionDenied));
  };
  options = {
    logger: { warn: (message) => warnings.push(message), error: (message) => warnings.push(message) },
    transport: {
      unary: refuse,
      async stream(method, _signal, _timeoutMs, _header, input) {
        if (method.methodKind === "server_streaming") await input[Symbol.asyncIterator]().next();
        return await refuse(method);
      },
    },
  };
  weir = createWeirClient(options);
});

const first = (events: AsyncIterable<unknown>): Promise<unknown> => events[Symbol.asyncIterator]().next();
const subscribe = (subscription: unknown): Promise<unknown> =>
  weir.subscriptions.createSubscription({ subscription });
const pull = (value: object): object => ({ case: "pull", value });

describe("a call is sent, with one warning", () => {
  test.each<[string, () => Promise<unknown>]>([
    [
      "tail ignores the unknown key options.filters. Did you mean options.filter?",
      () => first(createWeirTailClient(options).tail({ filters: "a" } as never)),
    ],
    [
      "request.filter. Did you mean request.subscription.filter?",
      () => weir.subscriptions.createSubscription({ filter: "a", subscription: {} }),
    ],
    [
      "request.subscription.subscriptionId. Did you mean request.subscriptionId?",
      () => subscribe({ subscriptionId: "a" }),
    ],
    [
      "value.max_per_second. Did you mean request.subscription.destination.value.maxPerSecond?",
      () => subscribe({ destination: pull({ max_per_second: 5 }) }),
    ],
    [
      "subscription.max_per_second. Did you mean request.subscription.destination.value.maxPerSecond?",
      () => subscribe({ destination: pull({}), max_per_second: 5 }),
    ],
    [
      "destination.lease. Did you mean request.subscription.destination.value.lease?",
      () => subscribe({ destination: { ...pull({}), lease: {} } }),
    ],
    [
      "value.ordered. Did you mean request.subscription.ordered?",
      () => subscribe({ destination: pull({ ordered: true }) }),
    ],
    [
      'subscription.pull. Did you mean request.subscription.destination = { case: "pull", value }?',
      () => subscribe({ pull: {} }),
    ],
    [
      'destination.pull. Did you mean request.subscription.destination = { case: "pull", value }?',
      () => subscribe({ destination: { pull: {} } }),
    ],
    [
      "destination. Expected { case, value }, where case is webhook or pull or sqs.",
      () => subscribe({ destination: { case: "poll", value: {} } }),
    ],
    ["destination. Expected { case, value }", () => subscribe({ destination: { value: {} } })],
    ["destination. Expected { case, value }", () => subscribe({ destination: "pull" })],
    ["subscription.retries. Did you mean request.subscription.retry?", () => subscribe({ retries: {} })],
    [
      "subscription.fitler. Did you mean request.subscription.filter?",
      () => subscribe({ ...create(SubscriptionSchema), fitler: "a" }),
    ],
    [
      "request.events[0].tpye. Did you mean request.events[0].type?",
      () => weir.ingest.batchCreateEvents({ events: [{ tpye: "a" }, { tpye: "b" }] }),
    ],
    [
      "request.event.attributes[time].atr. Did you mean request.event.attributes[time].attr?",
      () => weir.ingest.createEvent({ event: { attributes: { time: { atr: {} } } } }),
    ],
    [
      "exportEvents ignores the unknown key request.filters.",
      () => first(weir.search.exportEvents({ filters: "a" })),
    ],
    [
      "searchEvents ignores request. Expected an object with any of: filter, ",
      () => weir.search.searchEvents('type = "a"'),
    ],
    [
      "getEvent ignores the unknown key options.timeout. Did you mean options.timeoutMs?",
      () => weir.search.getEvent({}, { timeout: 5 }),
    ],
    [
      "getEvent ignores options. Expected an object with any of: signal, ",
      () => weir.search.getEvent({}, new AbortController().signal),
    ],
    [
      "listTenants ignores the unknown key options.timeout.",
      () => weir.tenants.listTenants({}, { timeout: 5 }),
    ],
    [
      "listEventTypes ignores the unknown key options.timeout.",
      () => weir.eventTypes.listEventTypes({}, { timeout: 5 }),
    ],
    [
      "getStatus ignores the unknown key options.timeout.",
      async () => (await weir.admin()).status.getStatus({}, { timeout: 5 }),
    ],
    [
      "streamEvents ignores the unknown key options.timeout.",
      () => first(weir.ingest.streamEvents((async function* () {})(), { timeout: 5 })),
    ],
    [
      "publisher ignores the unknown key options.linger. Did you mean options.lingerMs?",
      () => weir.publisher({ linger: 0 }).publish(EVENT),
    ],
    [
      "publish ignores the unknown key options.timeoutMs.",
      () => weir.publisher().publish(EVENT, { timeoutMs: 5 }),
    ],
    [
      "publish ignores the unknown key event.subject.",
      () => weir.publisher().publish({ ...cloudEvent(EVENT), subject: "a" }),
    ],
    [
      "cloudEvent ignores the unknown key event.idempotency_key. Did you mean event.idempotencyKey?",
      () =>
        weir.ingest.createEvent({
          event: cloudEvent({ ...EVENT, idempotency_key: "a" } as never, { logger: options.logger }),
        }),
    ],
    // These calls cannot be undone, but the key is harmless.
    [
      "request.customerId. Expected",
      () => weir.subscriptions.deleteSubscription({ name: "a", customerId: 7 }),
    ],
    ["request.comment. Expected", () => weir.deliveries.cancelDelivery({ name: "a", comment: "b" })],
    ["options.userId. Expected", () => weir.deliveries.cancelDeliveries({}, { signal, userId: "a" })],
    ["request.verbose. Expected", () => weir.deliveries.recoverDeliveries({ verbose: false })],
    ["request.by. Expected", () => weir.deliveries.retrySelectedDeliveries({ by: 1, selection: {} })],
    ["request.pageSize. Expected", () => weir.deliveries.cancelDeliveries({ pageSize: 5 })],
    ["request.filters. Did you mean", () => weir.deliveries.cancelDeliveries({ filter: "a", filters: "a" })],
    [
      "request.dry_run. Did you mean",
      () => weir.deliveries.cancelDeliveries({ dryRun: false, dry_run: false }),
    ],
    // These keys ask for no preview, or the call changes nothing anyway.
    ["request.dryRun. Expected", () => weir.subscriptions.deleteSubscription({ name: "a", dryRun: false })],
    ["request.rerun. Expected", () => weir.deliveries.retryDelivery({ name: "a", rerun: true })],
    ["request.plan. Expected", () => weir.tenants.deleteTenant({ name: "a", plan: "pro" })],
    ["request.subscription.preview. Expected", () => subscribe({ preview: true })],
    ["request.dryRun.", () => weir.subscriptions.deleteSubscription({ dryRun: true, validateOnly: true })],
    ["request.validateOnly.", () => weir.deliveries.cancelDeliveries({ dryRun: true, validateOnly: true })],
    ["options.preview.", () => first(createWeirTailClient(options).tail({ preview: true } as never))],
    [
      "options.timeout. Did you mean options.timeoutMs?",
      () => weir.deliveries.cancelDeliveries({}, { timeout: 5 }),
    ],
  ])("%s", async (warning, call) => {
    await expect(call()).rejects.toThrow("sent");
    await expect(call()).rejects.toThrow("sent");
    expect(warnings).toEqual([expect.stringContaining(warning)]);
  });

  test("for the requests of a stream", async () => {
    const transport = createRouterTransport(({ rpc }) =>
      rpc(IngestService.method.streamEvents, async function* (requests) {
        yield { credit: 2 };
        for await (const { event } of requests) sent.push(event!.id);
      }),
    );
    const requests = (async function* () {
      for (const id of ["1", "2"]) yield { event: cloudEvent({ ...EVENT, id }), sequense: 1n };
    })();
    await Array.fromAsync(createWeirClient({ ...options, transport }).ingest.streamEvents(requests));
    expect(sent).toEqual(["1", "2"]);
    expect(warnings).toEqual([
      "Weir: streamEvents ignores the unknown key request.sequense. Did you mean request.sequence?",
    ]);
  });

  test("by the test client too", async () => {
    const client: Untyped = createTestClient({ logger: options.logger });
    await client.publisher({ linger: 0 }).publish(EVENT, { timeoutMs: 5 });
    await client.ingest.createEvent({ event: cloudEvent(EVENT), wait_for: 1 });
    await expect(client.search.getEvent({ names: "a" })).rejects.toThrow("supports only");
    expect(warnings.map((text) => /key (\S+)\./.exec(text)![1])).toEqual([
      "options.linger",
      "options.timeoutMs",
      "request.wait_for",
      "request.names",
    ]);
  });
});

test.each<[string, () => Promise<unknown>]>([
  [
    "a key without a value",
    () => weir.deliveries.cancelDeliveries({ filters: undefined, names: null }, { timeout: undefined }),
  ],
  ["a message", () => subscribe({ ...create(SubscriptionSchema), $unknown: [] })],
  [
    "a message of another type",
    () => weir.subscriptions.deleteSubscription(create(SubscriptionSchema, { name: "a" })),
  ],
  [
    "a key beside a resource",
    () => weir.subscriptions.deleteSubscription({ ...SUBSCRIPTION, plan: "pro", dryRun: false }),
  ],
  [
    "an erasure that is itself a dry run",
    async () => (await weir.admin()).erasures.cancelErasure(create(ErasureSchema, { dryRun: true })),
  ],
  [
    "the keys of a map",
    () => subscribe({ destination: { case: "webhook", value: { headers: { filters: "a" } } } }),
  ],
  ["a list with data", () => first(weir.list({ withData: false }))],
  [
    "a tail with every option",
    () => first(createWeirTailClient(options).tail({ withPreview: true, last: 1 })),
  ],
  ["a plain event", () => weir.publish(EVENT)],
])("there is no warning for %s", async (_, call) => {
  await expect(call()).rejects.toThrow("sent");
  expect(warnings).toEqual([]);
});

test("a warning never has the key's value", async () => {
  await expect(weir.subscriptions.rotateSecret({ secrets: "whsec_1" })).rejects.toThrow("sent");
  expect(warnings).toEqual([
    "Weir: rotateSecret ignores the unknown key request.secrets. Did you mean request.secret?",
  ]);
});

describe("a call that cannot be undone is not sent", () => {
  const selection = { consumerVersion: "bad" };
  const restart = async (request: object): Promise<unknown> =>
    (await weir.admin()).consumers.restartConsumer(request);

  test.each<[string, () => Promise<unknown>]>([
    [
      "cancelDeliveries was not sent, because it would ignore the unknown key request.filters. Did you mean request.filter?",
      () => weir.deliveries.cancelDeliveries({ filters: "a" }),
    ],
    ["request.selection.", () => weir.deliveries.recoverDeliveries({ selection })],
    ["request.selection.", () => weir.deliveries.cancelDeliveries({ all: true, selection })],
    ["request.overdue.", () => weir.deliveries.cancelDeliveries({ all: true, overdue: true })],
    ["request.overdue.", () => weir.deliveries.cancelDeliveries({ all: true, overdue: false })],
    ["request.customerId.", () => weir.deliveries.cancelDeliveries({ all: true, customerId: 0 })],
    ["request.selection.by.", () => weir.deliveries.retrySelectedDeliveries({ selection: { by: "a" } })],
    ["request.partitions.", () => restart({ name: "a", partitions: [1] })],
    ["request.tokenId.", () => weir.tenants.deleteTenantTokens({ parent: "a", tokenId: "b" })],
    ["Did you mean request.dryRun?", () => weir.deliveries.cancelDeliveries({ dry_run: false })],
    ["Did you mean request.etag?", () => weir.subscriptions.deleteSubscription({ name: "a", eTag: "b" })],
    ["Did you mean request.etag?", () => weir.subscriptions.deleteSubscription({ name: "a" }, { etag: "b" })],
    [
      "request.selection.version.",
      () => weir.deliveries.recoverSelectedDeliveries({ selection: { version: "a" } }),
    ],
    ["options.selection.", () => weir.deliveries.recoverDeliveries({}, { selection })],
    ["request.filters.", () => weir.deliveries.cancelDeliveries({ filter: "a", filters: "b" })],
    [
      "retryWaitingDeliveries was not sent",
      () =>
        weir.deliveries.retryWaitingDeliveries(create(RetrySelectedDeliveriesRequestSchema, { selection })),
    ],
    ["Did you mean request.filter?", () => weir.deliveries.cancelDeliveries({ filter: "", filters: "a" })],
    [
      "options.filter. Did you mean request.filter?",
      () => weir.deliveries.cancelDeliveries({}, { filter: "a" }),
    ],
    [
      "request.dryRun. Did you mean request.validateOnly?",
      () => weir.subscriptions.deleteSubscription({ name: "a", dryRun: true }),
    ],
    [
      "Did you mean request.names?",
      async () => (await weir.admin()).deadLetters.replayDeadLetters({ names: [], name: "a" }),
    ],
    [
      "would ignore request. Expected an object",
      async () => (await weir.admin()).deadLetters.startRedrive("a"),
    ],
    ['Did you mean request.target = { case: "earliest", value }?', () => restart({ earliest: true })],
    ["would ignore request.target. Expected { case, value }", () => restart({ target: { case: "oldest" } })],
  ])("%s", async (message, call) => {
    for (const _ of [1, 2])
      await expect(call()).rejects.toMatchObject({
        name: "TypeError",
        message: expect.stringContaining(message),
      });
    expect(sent).toEqual([]);
  });
});

describe("a call that would ignore a request for a preview is not sent", () => {
  const expectRefusal = async (call: () => unknown, message: string): Promise<void> => {
    await expect(async () => await call()).rejects.toMatchObject({
      name: "TypeError",
      message: expect.stringContaining(message),
    });
    expect(sent).toEqual([]);
  };

  test.each([
    { dryRun: true },
    { dry_run: true },
    { dryrun: 1 },
    { "dry-run": "true" },
    { DRY_RUN: "1" },
    { isDryRun: true },
    { dry: true },
    { validate_only: true },
    { plan: true },
    { preview: true },
    { previewOnly: true },
    { previewMode: true },
    { preview: 1 },
    { dryRunMode: "server" },
    { onlyValidate: true },
    { validate: true },
    { options: { dryRun: true } },
  ])("with %o", async (key) => {
    const { deleteSubscription } = weir.subscriptions;
    const advice = "Did you mean request.validateOnly?";
    await expectRefusal(() => deleteSubscription({ name: "a", ...key }), advice);
    await expectRefusal(() => deleteSubscription({ ...SUBSCRIPTION, ...key }), advice);
    await expectRefusal(() => deleteSubscription(SUBSCRIPTION, key), advice);
  });

  const dryRun = true;
  test.each<[string, () => unknown]>([
    [
      "updateSubscription was not sent, because it would ignore the unknown key request.dryRun. For a preview, call validateSubscriptionUpdate.",
      () => weir.subscriptions.updateSubscription({ subscription: SUBSCRIPTION, dryRun }),
    ],
    [
      "subscription.validateOnly. Did you mean request.validateOnly?",
      () => subscribe({ validateOnly: true }),
    ],
    ["Did you mean request.dryRun?", () => weir.tenants.deleteTenant({ dryRun: false, validateOnly: true })],
    ["Did you mean request.dryRun?", () => weir.deliveries.cancelDeliveries({ dryRun: false }, { dryRun })],
    ["This call has no preview.", () => weir.subscriptions.pauseSubscription({ ...SUBSCRIPTION, dryRun })],
    ["This call has no preview.", () => weir.tenants.createTenantToken({ parent: "a", dryRun })],
    [
      "This call has no preview.",
      async () => (await weir.admin()).deadLetters.cancelRedrive({ ...create(RedriveSchema), dryRun }),
    ],
    ["call validateSubscriptionUpdate", () => weir.ensureSubscription("a", { dryRun })],
    ["call validateSubscriptionUpdate", () => weir.ensureSubscription("a", {}, { update: true, dryRun })],
    ["call validateEvent.", () => weir.publish({ ...EVENT, dryRun })],
    ["call validateEvent.", () => weir.publish(EVENT, { dryRun })],
    ["call validateEvent.", () => weir.publisher().publish(EVENT, { dryRun })],
    ["call validateEvent.", () => first(weir.ingest.streamEvents((async function* () {})(), { dryRun }))],
  ])("%s", (message, call) => expectRefusal(call, message));
});

describe("every method of the API", async () => {
  const methods = await loadMethods();
  const call = (method: DescMethod, request: unknown): Promise<unknown> =>
    createTransport(options).unary(
      method as typeof SubscriptionService.method.getSubscription,
      undefined,
      0,
      undefined,
      request as never,
    );

  // If a new method cancels, erases or sends again, add it to IRREVERSIBLE in sdk/rpc/unknown-keys.ts. Otherwise add it here.
  const ONLY_WARN = `
    ackDeliveries batchCreateEvents createApiKey createEvent createSource createSubscription createTenantToken createViewerToken
    extendLeases nackDeliveries pauseConsumer pauseRedrive pauseSubscription pullDeliveries rejectDeliveries releaseDeliveries
    reportConsumer resumeConsumer resumeSubscription rotateSecret rotateSourceSecret startConsumer stopConsumer streamEvents
    testSubscription updateEventType updateSource updateSubscription updateTenant`
    .trim()
    .split(/\s+/);

  // If a new method cannot be undone and acts on one resource, ON_ONE_RESOURCE must match it. Add it here too.
  const ON_ONE_RESOURCE = `
    cancelDelivery cancelErasure cancelRecovery cancelRedrive deleteApiKey deleteEventType deleteSource deleteSubscription
    deleteTenant deleteTenantToken resumeRedrive retryDelivery`
    .trim()
    .split(/\s+/);
  const changing = methods.filter(changesSomething).map(({ localName }) => localName);
  const irreversible = changing.filter((name) => !ONLY_WARN.includes(name));

  async function refusing(requestOf: (method: DescMethod) => object): Promise<string[]> {
    const names: string[] = [];
    for (const method of methods) {
      const error = await call(method, requestOf(method)).catch((error: unknown) => error);
      if (error instanceof TypeError) names.push(method.localName);
    }
    return names;
  }

  test("refuses a misspelt field, unless it only reads or is listed as harmless", async () => {
    const misspelt = ({ input }: DescMethod): object => ({ [`${input.fields[0]?.localName}_`]: "a" });
    expect(await refusing(misspelt)).toEqual(irreversible);
  });

  test("refuses any other key only if it cannot be undone and acts on many things", async () => {
    expect(await refusing(() => ({ onlyThese: "a" }))).toEqual(
      irreversible.filter((name) => !ON_ONE_RESOURCE.includes(name)),
    );
  });

  test("refuses a preview key, unless it only reads", async () => {
    expect(await refusing(() => ({ preview: true }))).toEqual(changing);
  });

  test("knows each field of its request by its name in the API's definition", async () => {
    const schemas = new Set<DescMessage>(methods.map(({ input }) => input));
    for (const { fields } of schemas)
      for (const { message } of fields) if (message?.typeName.startsWith("weir.")) schemas.add(message);
    for (const input of schemas)
      for (const { name, localName } of input.fields.filter((field) => field.name !== field.localName)) {
        await call({ ...methods[0]!, localName: `get${input.name}`, input }, { [name]: "a" }).catch(() => {});
        expect(warnings.pop()).toMatch(new RegExp(`request.${name}. Did you mean .*\\b${localName}\\b`));
      }
  });
});
