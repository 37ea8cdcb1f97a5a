import { AsyncLocalStorage } from "node:async_hooks";
import { randomBytes, randomUUID } from "node:crypto";
import { createServer } from "node:http";
import { once } from "node:events";
import { type AddressInfo } from "node:net";
import { setImmediate as immediate } from "node:timers/promises";

import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";

import { SubscriptionState } from "#gen/weir/v1/subscription_pb.ts";

import { createWeirClient as createFetchClient, type SubscriptionSettings } from "../../sdk/index.ts";
import {
  attributeOf,
  cloudEvent,
  type CloudEventInit,
  createWeirClient,
  dataOf,
  formatEventName,
  PublishError,
  Severity,
  Stage,
  type WeirClient,
  weirErrorOf,
} from "../../sdk/node.ts";
import { createTestClient } from "../../sdk/testing.ts";
import { STREAM_WINDOW } from "../../server/ingest/stream-events.ts";
import { startWeir, type Weir } from "../support/weir.ts";

const soon = { timeout: 30_000, interval: 50 };

let weir: Weir;
let client: WeirClient;
beforeAll(async () => {
  weir = await startWeir({
    serve: true,
    env: {
      WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
      WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
    },
  });
  client = createWeirClient({ baseUrl: weir.baseUrl, token: () => weir.token() });
});
afterAll(() => weir[Symbol.asyncDispose]());

function eventInit(init: Partial<CloudEventInit> = {}): CloudEventInit {
  return { id: randomUUID(), source: "/sdk", type: "com.example.sdk", time: new Date(), ...init };
}

test("concurrent callers publish under their own principals, and only with their own scopes", async () => {
  const session = new AsyncLocalStorage<string>();
  const shared = createWeirClient({ baseUrl: weir.baseUrl, token: () => session.getStore()! });
  const tokens = {
    ann: await weir.token({ sub: "ann" }),
    bob: await weir.token({ sub: "bob" }),
    reader: await weir.token({ sub: "reader", scope: "events.read" }),
  };
  const principalOf = async (user: keyof typeof tokens) => {
    const { name } = await session.run(tokens[user], () => shared.publish({ source: "/callers", type: "t" }));
    await client.search.waitForEvent({ name, stage: Stage.STORED });
    return (await client.search.getEvent({ name })).event?.principal;
  };
  const users = ["reader", "ann", "bob", "reader", "bob", "ann"] as const;
  const results = users.map((user) => principalOf(user).catch((error) => weirErrorOf(error)?.reason));
  expect(await Promise.all(results)).toEqual(["SCOPE_MISSING", "ann", "bob", "SCOPE_MISSING", "bob", "ann"]);
});

test("publishes, finds and reads back, byte for byte", async () => {
  const data = new Uint8Array([0x00, 0xff, 0xc3, 0x28]);
  const yesterday = new Date(Date.now() - 86_400_000).toISOString().slice(0, 10);
  const time = `${yesterday}T10:30:00.123456+01:00`;
  const extensions = { severitytext: "WARN", tags: "eu,retail", sequence: 7, due: new Date(0), digest: data };
  const init = eventInit({ data, time, subject: "order-17", datacontenttype: "image/png", extensions });
  const { receipt } = await client.ingest.createEvent({ event: cloudEvent(init) });
  const name = formatEventName(init.source, init.id);
  expect(receipt).toMatchObject({ name, partitionKey: "/sdk#order-17", stage: Stage.ACCEPTED });

  const get = () => client.search.getEvent({ name });
  await expect.poll(() => get().catch(weirErrorOf), soon).toHaveProperty("event");
  const { event } = await get();
  const found = event?.cloudEvent;
  expect(dataOf(found)).toEqual(data);
  expect(event).toMatchObject({ name, severity: Severity.WARN, tags: ["eu", "retail"], dataSize: 4n });
  const names = ["time", "subject", "datacontenttype", "sequence", "due", "digest", "none"];
  expect(names.map((each) => attributeOf(found, each))).toEqual([
    `${yesterday}T09:30:00.123456Z`,
    "order-17",
    "image/png",
    "7",
    "1970-01-01T00:00:00Z",
    "AP/DKA==",
    undefined,
  ]);
  const { events } = await client.search.searchEvents({ pageSize: 500 });
  expect(events.map((each) => each.name)).toContain(name);
});

test("iterates over search pages, fetching each only when needed", async () => {
  const events = Array.from({ length: 5 }, (_, index) =>
    cloudEvent(
      eventInit({ id: `paged-${index}`, subject: "paged", time: new Date(Date.now() - index * 1_000) }),
    ),
  );
  await client.ingest.batchCreateEvents({ events });
  const query = { filter: "subject = paged", pageSize: 2 };
  const idsOf = async (options: object = {}): Promise<string[]> => {
    const ids = [];
    for await (const { id } of client.list({ ...query, ...options })) ids.push(id);
    return ids;
  };
  const newest = [0, 1, 2, 3, 4].map((index) => `paged-${index}`);
  await expect.poll(() => idsOf(), soon).toEqual(newest);
  expect(await idsOf({ orderBy: "time" })).toEqual(newest.toReversed());

  const requests: string[] = [];
  const token = () => (requests.push("one"), weir.token());
  for await (const event of createWeirClient({ baseUrl: weir.baseUrl, token }).list(query)) {
    if (event.id === "paged-1") break;
  }
  expect(requests).toHaveLength(1);
  const refused = idsOf({ filter: "typ = x" });
  expect(await refused.catch(weirErrorOf)).toMatchObject({ reason: "INVALID_FILTER" });
});

test("decodes every violation from the server's error", async () => {
  const event = cloudEvent(eventInit({ id: "", type: "", time: "2001-01-01T00:00:00Z" }));
  const rejection = weirErrorOf(await client.ingest.createEvent({ event }).catch((error: unknown) => error));
  expect(rejection?.violations.map(({ field }) => field)).toEqual(
    expect.arrayContaining(["event.id", "event.type"]),
  );
  expect(rejection).toMatchObject({
    code: Code.InvalidArgument,
    reason: "INVALID_ATTRIBUTES",
    retryAfterMs: undefined,
  });
});

test("distinguishes a missing scope from an invalid token", async () => {
  const reasons = async (token: string): Promise<unknown> =>
    createWeirClient({ baseUrl: weir.baseUrl, token })
      .ingest.createEvent({ event: cloudEvent(eventInit()) })
      .catch((error: unknown) => weirErrorOf(error)?.reason);
  expect(await reasons(await weir.token({ scope: "events.read" }))).toBe("SCOPE_MISSING");
  expect(await reasons("no.token.atall")).toBe("TOKEN_INVALID");
});

test("calls the token function before every call", async () => {
  const tokens: string[] = [];
  const fresh = async (): Promise<string> => {
    tokens.push(await weir.token());
    return tokens.at(-1)!;
  };
  const own = createWeirClient({ baseUrl: weir.baseUrl, token: fresh });
  await own.ingest.validateEvent({ event: cloudEvent(eventInit()) });
  await own.ingest.validateEvent({ event: cloudEvent(eventInit()) });
  expect(tokens).toHaveLength(2);
});

test("a call times out if the server or the token function hangs", async () => {
  const silent = createServer(() => {});
  silent.listen(0, "127.0.0.1");
  await once(silent, "listening");
  const baseUrl = `http://127.0.0.1:${(silent.address() as AddressInfo).port}`;
  const code = async (token: string | (() => Promise<string>)): Promise<unknown> =>
    createWeirClient({ baseUrl, token, timeoutMs: 100 })
      .search.searchEvents({})
      .catch((error: unknown) => weirErrorOf(error)?.code);
  expect(await code("token")).toBe(Code.DeadlineExceeded);
  expect(await code(() => new Promise(() => {}))).toBe(Code.DeadlineExceeded);
  silent.closeAllConnections();
  silent.close();
});

test("rejects an invalid base URL", () => {
  for (const baseUrl of ["", "127.0.0.1:8080", "/api", "ftp://weir.example"]) {
    expect(() => createWeirClient({ baseUrl, token: "" })).toThrow(TypeError);
  }
});

describe("streamEvents", () => {
  type Requests = Parameters<WeirClient["ingest"]["streamEvents"]>[0];

  async function* requests(count: number): Requests {
    for (let sequence = 1n; sequence <= count; sequence++) yield { sequence, event: cloudEvent(eventInit()) };
  }

  /** Returns how many receipts a stream yields, and the error that ends it. */
  async function stream(from: Requests, { ingest } = client): Promise<{ receipts: number; error?: unknown }> {
    let receipts = 0;
    try {
      for await (const { outcome } of ingest.streamEvents(from)) if (outcome.case === "receipt") receipts++;
      return { receipts };
    } catch (error) {
      return { receipts, error: weirErrorOf(error) ?? error };
    }
  }

  test("keeps within the server's credit, and ignores the client's timeout", { tags: "slow" }, async () => {
    const hasty = createWeirClient({ baseUrl: weir.baseUrl, token: () => weir.token(), timeoutMs: 1 });
    expect(await stream(requests(2 * STREAM_WINDOW), hasty)).toEqual({ receipts: 2 * STREAM_WINDOW });
  });

  test("reports a rejected token with its reason", async () => {
    const reader = createWeirClient({
      baseUrl: weir.baseUrl,
      token: await weir.token({ scope: "events.read" }),
    });
    expect(await stream(requests(1), reader)).toMatchObject({
      receipts: 0,
      error: { code: Code.PermissionDenied, reason: expect.any(String) as string },
    });
  });

  test("yields the results of the events before one that cannot be encoded", async () => {
    async function* withSurrogate(): Requests {
      yield* requests(3);
      yield { sequence: 4n, event: { ...cloudEvent(eventInit()), id: "\ud800" } };
    }
    expect(await stream(withSurrogate())).toMatchObject({
      receipts: 3,
      error: { code: Code.InvalidArgument, message: expect.stringContaining("lone surrogate") as string },
    });
  });

  test("leaving the loop closes the source of the events", async () => {
    const closed = Promise.withResolvers<string>();
    async function* endless(): Requests {
      try {
        // The pause lets timers run, even if the reader never waits.
        for await (const request of requests(Infinity)) yield await immediate(request);
      } finally {
        closed.resolve("closed");
      }
    }
    for await (const { sequence } of client.ingest.streamEvents(endless())) if (sequence > 0n) break;
    expect(await closed.promise).toBe("closed");
  });
});

describe("the test client agrees with the server", () => {
  test.each<[string, Partial<CloudEventInit>]>([
    ["an empty type", { type: "" }],
    ["an old time", { time: new Date(0) }],
    ["too much data", { data: new Uint8Array(2 ** 20) }],
    ["an empty idempotency key", { idempotencyKey: "" }],
    ["several faults", { source: "a b", id: "x".repeat(600), extensions: { orderId: "1" } }],
  ])("on the error for %s", async (_, init) => {
    const [event, recorder] = [eventInit(init), createTestClient()];
    const errorsOf = async (each: WeirClient): Promise<string> => {
      const error = await each.publish(event).catch((caught: unknown) => caught);
      expect(error).toBeInstanceOf(PublishError);
      const { message, reason, outcome, answer } = error as PublishError;
      const ofRpc = await each.ingest.createEvent({ event: cloudEvent(event) }).catch(weirErrorOf);
      // The time window moves between the calls.
      return JSON.stringify([message, reason, outcome, answer, ofRpc]).replaceAll(/[\d-]+T[\d:.]+Z/g, "");
    };
    expect(await errorsOf(recorder)).toBe(await errorsOf(client));
    expect(recorder.published).toEqual([]);
  });

  test.each([{ at: new Date(0) }, "text", new Uint8Array([0xff]), new Uint8Array([0x31]), undefined])(
    "on an event with the data %j",
    async (data) => {
      const [event, recorder] = [
        { ...eventInit({ subject: "s", extensions: { n: 7 } }), data },
        createTestClient(),
      ];
      const { name, partitionKey } = await client.publish(event);
      expect(await recorder.publish(event)).toMatchObject({ name, partitionKey });
      await expect
        .poll(() => client.get(name), soon)
        .toEqual({ ...recorder.published[0], receiveTime: expect.any(String) as string });
    },
  );
});

describe("ensureSubscription", () => {
  const filter = 'source="/declared"   type = a';
  let id: string;
  let warnings: string[];
  let client: WeirClient;

  function connect(options: object = { baseUrl: weir.baseUrl }): WeirClient {
    const logger = { warn: (text: string) => warnings.push(text), error() {} };
    return createFetchClient({ token: () => weir.token(), logger, ...(options as { baseUrl: string }) });
  }

  beforeEach(() => {
    [id, warnings, client] = [`declared-${randomUUID()}`, [], connect()];
  });

  test("ten replicas create one subscription, and update it once", { tags: "slow" }, async () => {
    for (const description of ["old", "new"]) {
      const options = { update: description === "new" };
      const all = await Promise.all(
        Array.from({ length: 10 }, () => connect().ensureSubscription(id, { filter, description }, options)),
      );
      expect(new Set(all.map(({ etag }) => etag)).size).toBe(1);
      expect(all[0]).toMatchObject({ filter, description, destination: { case: "pull" } });
    }
    expect(warnings.join()).not.toContain("differ");
  });

  test.each<SubscriptionSettings>([
    { ordered: false, delay: { seconds: 0n }, retry: { delays: [], retryStatuses: [404, 400, 404] } },
    { retry: { maxAttempts: 4, delays: [{ nanos: 1_500_000 }] }, startTime: new Date() },
  ])(
    "what the server normalises is no difference, and reading needs only subscriptions.read (%#)",
    async (settings) => {
      const reader = connect({
        baseUrl: weir.baseUrl,
        token: await weir.token({ scope: "subscriptions.read" }),
      });
      await expect(reader.ensureSubscription(id, { filter })).rejects.toMatchObject({
        code: Code.PermissionDenied,
      });
      const { name, etag } = await client.ensureSubscription(id, { filter, ...settings });
      const again = { filter, ...settings, startTime: new Date(0) };
      expect(await reader.ensureSubscription(name, again, { update: true })).toMatchObject({ etag });
    },
  );

  test("a list is no difference from its saved form, but another list is", async () => {
    const created = await client.ensureSubscription(id, { filter: "type IN (a, 'b')" });
    expect(created.filter).toBe("(type = a OR type = 'b')");
    expect((await client.ensureSubscription(id, { filter: "type IN (a, 'b')" })).etag).toBe(created.etag);
    await expect(client.ensureSubscription(id, { filter: "type IN (a, c)" })).rejects.toThrow(
      "another filter",
    );
  });

  test("another filter, or a field that cannot change, is an error unless update is set", async () => {
    const { etag } = await client.ensureSubscription(id, { filter });
    const differences: [SubscriptionSettings, string][] = [
      [{ filter: "id = none" }, "another filter than the declaration. Pass { update: true }"],
      [{ ordered: true }, "in ordered, which cannot be changed"],
      [{ destination: { case: "pull", value: { coalesce: true } } }, "in pull.coalesce, which cannot"],
    ];
    for (const [settings, message] of differences) {
      await expect(client.ensureSubscription(id, settings)).rejects.toThrow(message);
      expect(await client.ensureSubscription(id, settings, { update: false })).toMatchObject({ etag });
    }
    const limited = { filter, destination: { case: "pull", value: { maxPerSecond: 5 } } } as const;
    expect(await client.ensureSubscription(id, limited)).toMatchObject({ etag });
    expect(warnings.filter((text) => text.includes("were not changed"))).toHaveLength(4);
  });

  test("a webhook with the id is an error", async () => {
    const destination = { case: "webhook", value: { url: `${weir.baseUrl}/unused` } } as const;
    await client.subscriptions.createSubscription({
      subscriptionId: id,
      subscription: { filter, destination },
    });
    for (const update of [undefined, false, true])
      await expect(client.ensureSubscription(id, {}, { update })).rejects.toThrow("not a pull subscription");
  });

  test("with update: false a difference is a warning, and an update changes only the given fields and keeps a pause", async () => {
    const lease = { seconds: 60n };
    const { name } = await client.ensureSubscription(id, {
      filter,
      description: "kept",
      destination: { case: "pull", value: { lease, maxInFlight: 5 } },
    });
    await client.subscriptions.pauseSubscription({ name });
    const changed = {
      filter: "id = none",
      destination: { case: "pull", value: { maxInFlight: 0 } },
    } as const;
    expect(await client.ensureSubscription(id, changed, { update: false })).toMatchObject({ filter });
    expect(warnings).toEqual([expect.stringContaining("were not changed: filter, pull.max_in_flight. ")]);
    expect(await client.ensureSubscription(id, changed, { update: true })).toMatchObject({
      filter: "id = none",
      description: "kept",
      destination: { value: { lease, maxInFlight: 0 } },
      state: SubscriptionState.PAUSED,
    });
    await expect(client.ensureSubscription(id, { ordered: true }, { update: true })).rejects.toThrow(
      "cannot be changed",
    );
  });

  test("a duration of zero turns a time limit off", async () => {
    const limits = (seconds: bigint) => ({
      filter,
      lateAfter: { seconds },
      expectEvery: { seconds },
      retry: { maxAge: { seconds } },
    });
    await client.ensureSubscription(id, limits(3_600n));
    const { lateAfter, expectEvery, retry } = await client.ensureSubscription(id, limits(0n), {
      update: true,
    });
    expect([lateAfter, expectEvery, retry!.maxAge]).toEqual([undefined, undefined, undefined]);
    await client.ensureSubscription(id, limits(0n));
    expect(warnings.join()).not.toContain("differ");
  });

  test("it retries an outage until its limit or its signal, and survives a lost response", async () => {
    let calls = 0;
    const losingFetch: typeof fetch = async (...args) => {
      const response = await fetch(...args);
      // The second call is the creation, after the read.
      return ++calls === 2 ? new Response(null, { status: 502 }) : response;
    };
    const { baseUrl } = weir;
    expect(await connect({ baseUrl, fetch: losingFetch }).ensureSubscription(id, { filter })).toMatchObject({
      filter,
    });
    expect(calls).toBe(3);

    const down = connect({ baseUrl, fetch: async () => new Response(null, { status: 503 }) });
    await expect(down.ensureSubscription(id, {}, { retryForMs: 50 })).rejects.toMatchObject({
      code: Code.Unavailable,
    });
    await expect(down.ensureSubscription(id, {}, { signal: AbortSignal.timeout(50) })).rejects.toMatchObject({
      name: "TimeoutError",
    });
  });

  test.each([
    [{ filtr: filter }, 'Unknown key "filtr"'],
    [{ retry: { max_attempts: 1 } }, 'Unknown key "max_attempts"'],
    [{ destination: { case: "pull", value: { leaseMs: 1 } } }, 'Unknown key "leaseMs"'],
    [{ destination: { case: "webhook", value: {} } }, "weir subscriptions apply"],
    [{ delay: 5_000 }, "delay must be a Duration"],
    [{ retry: { maxAttempts: NaN } }, "max_attempts"],
    [{ ordered: "false" }, "ordered"],
  ])("it rejects %j at once", async (settings, message) => {
    await expect(client.ensureSubscription(id, settings as never)).rejects.toThrow(message);
  });

  test("a handler is told of its last attempt", async () => {
    await client.ensureSubscription(id, {
      filter: `source = "/${id}"`,
      retry: { maxAttempts: 2, delays: [{}] },
    });
    await client.publish({ source: `/${id}`, type: "a" });
    const seen: unknown[] = [];
    const stop = new AbortController();
    await client.consume(
      id,
      (_, { isLastAttempt }) => {
        if (seen.push(isLastAttempt) === 2) stop.abort();
        throw new Error("The handler fails.");
      },
      { signal: stop.signal },
    );
    expect(seen).toEqual([false, true]);
  });
});
