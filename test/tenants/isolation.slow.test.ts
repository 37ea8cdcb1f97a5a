/** @module-tag both-logs */
import { randomBytes } from "node:crypto";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import {
  type DescMethod,
  type DescService,
  fromJson,
  getOption,
  type JsonObject,
  type Message,
  toJson,
} from "@bufbuild/protobuf";
import { createClient, type Transport } from "@connectrpc/connect";
import { createAsyncIterable } from "@connectrpc/connect/protocol";
import { createConnectTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";

import { RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import { tenant_access, TenantAccess } from "#gen/weir/v1/options_pb.ts";
import { SubscriptionSchema } from "#gen/weir/v1/subscription_pb.ts";
import { weirErrorOf } from "../../sdk/index.ts";
import { type Receiver, startReceiver } from "../support/deliveries/receiver.ts";
import { type Clients, createClients, httpRejectionOf, rejectionOf } from "../support/server/clients.ts";
import { openPool } from "../support/postgres/query.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { createTenantClients, type TenantClients } from "../support/tenants.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { METHOD_CASES, OWN, PUBLIC_TYPE, type References } from "./method-cases.ts";

const ROOT = join(import.meta.dirname, "../..");

/** Every method of Weir's services. */
const METHODS: readonly DescMethod[] = (
  await Promise.all(
    globSync(join(ROOT, "sdk/gen/weir/**/*_pb.ts")).map(
      (file) => import(file) as Promise<Record<string, DescService>>,
    ),
  )
).flatMap((module) => Object.values(module).flatMap((each) => (each.kind === "service" ? each.methods : [])));
const methodsWith = (...accesses: readonly TenantAccess[]) =>
  METHODS.filter((method) => accesses.includes(getOption(method, tenant_access))).map(
    (method) => [method.name, method] as const,
  );
const OPEN = new Map(methodsWith(TenantAccess.READ, TenantAccess.WRITE));

/** Is in everything that tenant A must not see. */
const CONFIDENTIAL = "confidential";

const stack = new AsyncDisposableStack();
let weir: Weir;
let transport: Transport;
let pool: ReturnType<typeof openPool>;
let receiver: Receiver;
let operator: Clients;
let a: TenantClients;
let b: TenantClients;
let readOnly: TenantClients;
let ofB: References;
let missing: References;

beforeAll(async () => {
  weir = stack.use(
    await startWeir({
      env: {
        WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
        WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.0/8",
      },
    }),
  );
  const sessionManager = stack.adopt(new Http2SessionManager(weir.baseUrl), (sessions) => sessions.abort());
  transport = createConnectTransport({ baseUrl: weir.baseUrl, httpVersion: "2", sessionManager });
  pool = stack.use(openPool(weir.databaseUrl, 1));
  receiver = stack.use(await startReceiver());
  operator = createClients(weir.baseUrl, await weir.token());
  await operator.eventTypes.updateEventType({
    eventType: { name: `eventTypes/${PUBLIC_TYPE}`, public: true },
  });
  await operator.eventTypes.updateEventType({
    eventType: { name: "eventTypes/private.b", example: `"${CONFIDENTIAL}"` },
  });
  // Nothing delivers or recovers, so that only the calls of this file change anything.
  await weir.startWorker({ WEIR_WORKER_ROLES: "persist" });
  a = await createTenantClients(weir, "tenant-a");
  b = await createTenantClients(weir, "tenant-b");
  readOnly = await createTenantClients(weir, "tenant-a", { readOnly: true });
  await subscribe(operator, "operator-b", CONFIDENTIAL);
  for (const [clients, description] of [
    [a, ""],
    [b, CONFIDENTIAL],
  ] as const) {
    await subscribe(clients, "queue", description);
    await subscribe(clients, "hook", description, receiver.url);
  }
  for (const id of ["a1", "a2"]) await publish(id, "tenant-a", PUBLIC_TYPE, "");
  for (const id of ["event-b1", "event-b2"]) await publish(id, "tenant-b", PUBLIC_TYPE, CONFIDENTIAL);
  await publish("private-b", "tenant-a", "private.b", CONFIDENTIAL);
  await vi.waitUntil(async () => (await operator.search.searchEvents({})).events.length === 5, {
    timeout: 60_000,
  });
  ofB = await readReferencesOfB();
  missing = {
    ...(Object.fromEntries(
      Object.entries(ofB).map(([key, value]) => [key, value.replace(/(?<=[-.:])b(?=\d?$|\/)/, "z")]),
    ) as References),
    movedDelivery: `${OWN.queue}/deliveries/999`,
    movedRecovery: `${OWN.queue}/recoveries/999`,
    ackId: "999-1",
    webhookId: ofB.webhookId.replace(/.$/, (last) => (last === "0" ? "1" : "0")),
    searchPage: "made-up",
    subscriptionsPage: "made-up",
    deliveriesPage: "made-up",
    recoveriesPage: "made-up",
    cursor: "made-up",
  };
});
afterAll(() => stack.disposeAsync());

function subscribe({ subscriptions }: Clients, subscriptionId: string, description = "", url?: string) {
  const destination = url === undefined ? { pull: {} } : { webhook: { url } };
  const subscription = fromJson(SubscriptionSchema, { description, ...destination } as JsonObject);
  return subscriptions.createSubscription({ subscriptionId, subscription });
}

function publish(id: string, tenant: string, type: string, note: string) {
  const event = toMessage(sketch({ id, source: "s", type, tenant }, JSON.stringify({ note })));
  return operator.ingest.createEvent({ event });
}

async function readReferencesOfB(): Promise<References> {
  const { deliveries } = b;
  const recover = (subscription: string) =>
    deliveries.recoverDeliveries({
      subscription,
      since: { seconds: 1n },
      mode: RecoveryMode.FAILED,
      dryRun: false,
    });
  await recover(OWN.hook);
  const recovery = (await recover(OWN.queue)).recovery!.name;
  const [pulled] = (await deliveries.pullDeliveries({ subscription: OWN.queue, maxCount: 1 })).deliveries;
  const listed = await deliveries.listDeliveries({ parent: OWN.queue, pageSize: 1 });
  const { name } = listed.deliveries[0]!;
  const { webhookId } = (await deliveries.listDeliveries({ parent: OWN.hook })).deliveries[0]!;
  const tail = JSON.parse(await answer(b, OPEN.get("TailEvents")!, {})) as { opened: { cursor: string } };
  return {
    tenant: "tenant-b",
    hook: `tenants/tenant-b/${OWN.hook}`,
    queue: `tenants/tenant-b/${OWN.queue}`,
    delivery: name,
    recovery,
    ackId: pulled!.ackId,
    webhookId,
    event: "events/s:event-b1",
    searchPage: (await b.search.searchEvents({ pageSize: 1 })).nextPageToken,
    subscriptionsPage: (await b.subscriptions.listSubscriptions({ pageSize: 1 })).nextPageToken,
    deliveriesPage: listed.nextPageToken,
    recoveriesPage: (await deliveries.listRecoveries({ pageSize: 1 })).nextPageToken,
    cursor: tail.opened.cursor,
    movedDelivery: name.replace("tenants/tenant-b/", ""),
    movedRecovery: recovery.replace("tenants/tenant-b/", ""),
    operatorQueue: "subscriptions/operator-b",
    privateType: "private.b",
    privateEvent: "events/s:private-b",
  };
}

/** Calls any method, and returns its first response or its whole error as JSON text. */
async function answer({ token }: TenantClients, method: DescMethod, request: JsonObject): Promise<string> {
  const client = createClient(method.parent, transport) as unknown as Record<
    string,
    (input: unknown, options: object) => Promise<Message> | AsyncIterable<Message>
  >;
  const done = new AbortController();
  const message = fromJson(method.input, request);
  const isStreamed = method.methodKind === "bidi_streaming" || method.methodKind === "client_streaming";
  try {
    const result = client[method.localName]!(isStreamed ? createAsyncIterable([message]) : message, {
      headers: { authorization: `Bearer ${token}` },
      signal: done.signal,
    });
    const first =
      result instanceof Promise
        ? await result
        : ((await result[Symbol.asyncIterator]().next()).value as Message | undefined);
    const json = first === undefined ? {} : toJson(method.output, first);
    // The time of the call differs between any two answers.
    return JSON.stringify(json, (name, value: unknown) => (name === "searchTime" ? undefined : value));
  } catch (error) {
    const { code, reason, message: text, metadata, violations } = weirErrorOf(error)!;
    return JSON.stringify({ error: { code, reason, text, metadata, violations } });
  } finally {
    done.abort();
  }
}

/** Tenant A's answers to a method's requests, with the references that they repeat replaced by their keys. */
async function answersOfA(name: string, references: References): Promise<readonly string[]> {
  const replaced = Object.entries(references)
    .filter(([key]) => !/Page|cursor/.test(key))
    .flatMap(
      ([key, value]) =>
        [
          [key, value],
          [key, value.replace(/^events\/s:/, "")],
        ] as const,
    )
    .toSorted(([, one], [, other]) => other.length - one.length);
  const answers: string[] = [];
  for (const request of METHOD_CASES[name]!(references)) {
    const text = await answer(a, OPEN.get(name)!, request);
    answers.push(replaced.reduce((rest, [key, value]) => rest.replaceAll(value, `<${key}>`), text));
  }
  return answers;
}

test("events.read:TYPE opens only the methods that search, get, export, aggregate and follow", async () => {
  const narrow = { ...a, token: await weir.token({ scope: `events.read:${PUBLIC_TYPE}` }) };
  const open: string[] = [];
  for (const method of METHODS)
    if (!(await answer(narrow, method, {})).includes("SCOPE_MISSING")) open.push(method.name);
  expect(open.toSorted()).toEqual([
    "AggregateEvents",
    "ExportEvents",
    "GetEvent",
    "SearchEvents",
    "TailEvents",
  ]);
});

const VIEWERS = [{ parent: "tenants/tenant-a" }, { types: [PUBLIC_TYPE] }];

test.each(VIEWERS)("a viewer of %j can only search, get, aggregate and tail", async (kind) => {
  const { secret } = await operator.tenants.createViewerToken({ ...kind, filter: "id:*" });
  const allowed: string[] = [];
  for (const method of METHODS)
    if (!(await answer({ ...a, token: secret }, method, {})).includes("TENANT_TOKEN_DENIED"))
      allowed.push(method.name);
  expect(allowed.toSorted()).toEqual(["AggregateEvents", "GetEvent", "SearchEvents", "TailEvents"]);
  const post = { method: "POST", headers: { authorization: `Bearer ${secret}` } };
  expect((await fetch(`${weir.baseUrl}/v1/events`, post)).status).toBe(403);
});

describe("a tenant token", () => {
  test.each(methodsWith(TenantAccess.UNSPECIFIED))("cannot call %s", async (_, method) => {
    expect(await answer(a, method, {})).toContain("TENANT_TOKEN_DENIED");
  });

  test.each(methodsWith(TenantAccess.WRITE))("cannot call %s if it is read-only", async (_, method) => {
    expect(await answer(readOnly, method, {})).toContain("TOKEN_READ_ONLY");
  });

  test("gets no more from any HTTP route than a request without a token, apart from its statistics", async () => {
    const paths = globSync(join(ROOT, "server/**/*.ts"), { exclude: (file) => file.endsWith(".test.ts") })
      .flatMap((file) => [...readFileSync(file, "utf8").matchAll(/\bpath: "(\/[^"]*)"/g)])
      .map(([, path]) => path!);
    const denied: string[] = [];
    for (const path of new Set(paths)) {
      for (const method of ["GET", "POST"]) {
        const send = (headers = {}) => fetch(weir.baseUrl + path, { method, headers, redirect: "manual" });
        const { status } = await send();
        const response = await send({ authorization: `Bearer ${a.token}` });
        // This route calls AggregateEvents, which is open to tenants. stats-route.test.ts checks what it counts for them.
        const withToken = path === "/v1/stats" ? 200 : 403;
        expect([path, response.status]).toEqual([path, status === 401 ? withToken : status]);
        if (response.status === 403 && status === 401)
          denied.push(`${path} ${(await httpRejectionOf(response)).reason}`);
      }
    }
    expect(denied).toContain("/v1/events TENANT_TOKEN_DENIED");
  });
});

describe("another tenant's names, tokens and cursors", () => {
  test("are tried with every method that is open to tenants", () => {
    expect(Object.keys(METHOD_CASES).toSorted()).toEqual([...OPEN.keys()].toSorted());
    const keys = Object.keys(ofB) as (keyof References)[];
    expect(keys.filter((key) => ofB[key] === "" || ofB[key] === missing[key])).toEqual([]);
  });

  test.each([...OPEN.keys()])(
    "get the same answer from %s as those that do not exist, and stay as they are",
    async (name) => {
      const everything = `select s::text from delivery.subscription s union all select d::text from delivery.delivery d
        union all select r::text from delivery.recovery r order by 1`;
      const stored = async () => (await pool.query(everything)).rows;
      const before = await stored();

      const answers = await answersOfA(name, ofB);

      expect(answers).toEqual(await answersOfA(name, missing));
      expect(answers.join()).not.toContain(CONFIDENTIAL);
      expect(await stored()).toEqual(before);
      expect(receiver.requests).toEqual([]);
    },
  );

  // Last, because it changes them. Without it, a misspelt request would pass for a rejected one.
  test("work for their owner", async () => {
    for (const [name, requestsOf] of Object.entries(METHOD_CASES))
      expect([name, await answer(b, OPEN.get(name)!, requestsOf(ofB)[0]!)]).toEqual([
        name,
        expect.not.stringMatching(/^{"error"/),
      ]);
  });
});

describe("the operator", () => {
  /** Opens a tail and a waiting pull. Each has the only slot of its kind, so the other call's rejection shows that it is open. */
  async function openCalls(tenant: string) {
    await operator.tenants.updateTenant({
      tenant: { name: `tenants/${tenant}`, limits: { tails: 1, pulls: 1 } },
    });
    const clients = await createTenantClients(weir, tenant);
    await subscribe(clients, "queue");
    const tail = async (): Promise<void> => void (await Array.fromAsync(clients.tail.tailEvents({})));
    const pull = async (): Promise<void> => {
      for (;;) await clients.deliveries.pullDeliveries({ subscription: OWN.queue, wait: { seconds: 25n } });
    };
    const pairs = [tail, pull].map((call) =>
      [call(), call()].map(async (each) => (await rejectionOf(each)).reason),
    );
    for (const pair of pairs) expect(await Promise.race(pair)).toBe("TENANT_LIMIT");
    return { clients, reasons: Promise.all(pairs.flat()) };
  }

  test("ends a token's open tail and waiting pull by deleting it", async () => {
    const { clients, reasons } = await openCalls("revoked");
    await operator.tenants.deleteTenantToken({ name: clients.tokenName });
    expect((await reasons).filter((reason) => reason !== "TENANT_LIMIT")).toEqual([
      "TOKEN_INVALID",
      "TOKEN_INVALID",
    ]);
  });

  test("deletes all of a tenant's tokens, which ends their open calls, and keeps the rest", async () => {
    const { reasons } = await openCalls("leaked");
    const second = await createTenantClients(weir, "leaked");
    const neighbour = await createTenantClients(weir, "leaked2");
    await second.tenants.getCurrentTenant({});

    expect(await operator.tenants.deleteTenantTokens({ parent: "tenants/leaked" })).toMatchObject({
      count: 2,
    });

    expect((await reasons).filter((reason) => reason === "TOKEN_INVALID")).toHaveLength(2);
    expect((await rejectionOf(second.tenants.getCurrentTenant({}))).reason).toBe("TOKEN_INVALID");
    await neighbour.tenants.getCurrentTenant({});
    await (await createTenantClients(weir, "leaked")).subscriptions.getSubscription({ name: OWN.queue });
    expect((await rejectionOf(operator.tenants.deleteTenantTokens({ parent: "tenants/-" }))).reason).toBe(
      "INVALID_NAME",
    );
  });

  test("deletes a tenant with its tokens and subscriptions, after a dry run, and keeps its events", async () => {
    const name = "tenants/leaving";
    const leaving = await createTenantClients(weir, "leaving");
    const neighbour = await createTenantClients(weir, "leaving2");
    for (const [clients, id] of [
      [leaving, "one"],
      [leaving, "two"],
      [neighbour, "one"],
    ] as const)
      await subscribe(clients, id);
    await publish("kept", "leaving", PUBLIC_TYPE, "");
    const counts = { tokenCount: 1, subscriptionCount: 2 };

    expect(await operator.tenants.deleteTenant({ name })).toMatchObject({ ...counts, dryRun: true });
    await leaving.subscriptions.getSubscription({ name: "subscriptions/one" });
    expect(await operator.tenants.deleteTenant({ name, dryRun: false })).toMatchObject({
      ...counts,
      dryRun: false,
    });

    expect((await rejectionOf(leaving.search.searchEvents({}))).reason).toBe("TOKEN_INVALID");
    expect((await operator.tenants.listTenants({ query: "leaving" })).tenants).toMatchObject([
      { name: "tenants/leaving2", tokenCount: 1, subscriptionCount: 1 },
    ]);
    await vi.waitFor(() => operator.search.getEvent({ name: "events/s:kept" }), { timeout: 60_000 });
  });

  test("finds a tenant's changes in the audit log, without their secrets", async () => {
    const { subscriptions, tokenName } = await createTenantClients(weir, "audited");
    const secret = `whsec_${randomBytes(32).toString("base64")}`;
    const destination = { case: "webhook", value: { url: receiver.url } } as const;
    await subscriptions.createSubscription({ subscriptionId: "hook", secret, subscription: { destination } });
    const rotated = await subscriptions.rotateSecret({ name: OWN.hook });

    const { auditEntries } = await operator.audit.listAuditEntries({ pageSize: 2 });

    const entry = { principal: tokenName, resource: "tenants/audited/subscriptions/hook" };
    expect(auditEntries).toMatchObject([entry, entry]);
    for (const each of [secret, rotated.secret])
      expect(JSON.stringify(auditEntries.map(({ detail }) => detail))).not.toContain(each);
  });

  test("lists a tenant that has only a subscription", async () => {
    const subscription = { destination: { case: "pull", value: {} } } as const;
    await operator.subscriptions.createSubscription({
      parent: "tenants/managed",
      subscriptionId: "one",
      subscription,
    });
    expect((await operator.tenants.listTenants({ query: "managed" })).tenants).toMatchObject([
      { subscriptionCount: 1 },
    ]);
  });
});
