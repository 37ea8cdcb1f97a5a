import { AsyncLocalStorage } from "node:async_hooks";
import { Code, ConnectError, createRouterTransport } from "@connectrpc/connect";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";

import { DeliveryService } from "../../sdk/gen/weir/v1/delivery_pb.ts";
import { TailService } from "../../sdk/gen/weir/v1/tail_pb.ts";
import { createWeirClient, IngestService, weirErrorOf } from "../../sdk/node.ts";
import { createWeirTailClient } from "../../sdk/tail.ts";
import { failure, failureWithRetry, numbers, outcome, outcomes } from "../../sdk/testing/publisher.ts";

const caller = new AsyncLocalStorage<string>();
const tokenOfCaller = (): string => caller.getStore() ?? "nobody";
const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));
const tokenIn = (header: Headers) => header.get("authorization")!.replace("Bearer ", "");
const jwtOf = (claims: object) => `h.${Buffer.from(JSON.stringify(claims)).toString("base64url")}.s`;
const claimsIn = (jwt: string) => JSON.parse(Buffer.from(jwt.split(".")[1]!, "base64url").toString());
const eventOf = (id: string, subject?: string) => ({
  id,
  source: "/s",
  type: "t",
  time: new Date(),
  subject,
});

/** A client whose server calls `respond` for each request, and accepts the events unless that throws. */
function setUp(
  token: () => string | Promise<string>,
  respond: (token: string) => unknown = () => {},
  options = {},
) {
  const requests: { token: string; ids: string[] }[] = [];
  const warnings: string[] = [];
  const transport = createRouterTransport(({ rpc }) =>
    rpc(IngestService.method.batchCreateEvents, async ({ events }, { requestHeader }) => {
      const ids = events.map(({ id }) => id);
      requests.push({ token: tokenIn(requestHeader), ids });
      await respond(tokenIn(requestHeader));
      const receiptOf = (name: string) => ({ name, position: {}, acceptTime: {} });
      return { results: ids.map((id) => ({ outcome: { case: "receipt" as const, value: receiptOf(id) } })) };
    }),
  );
  const logger = { warn: (text: string) => warnings.push(text), error() {} };
  const weir = createWeirClient({ transport, token, logger, ...options });
  const publishAs = (user: string, id: string, subject?: string) =>
    caller.run(user, () => weir.publish(eventOf(id, subject)));
  return { weir, publishAs, requests, warnings };
}

async function after<T>(ms: number, promise: Promise<T>): Promise<T | "pending"> {
  await vi.advanceTimersByTimeAsync(ms);
  return await Promise.race([promise, Promise.resolve("pending" as const)]);
}

describe("publish", () => {
  beforeEach(() => void vi.useFakeTimers());
  afterEach(() => void vi.useRealTimers());

  let minted = 0;
  const mint = (): string => `${tokenOfCaller()}.${minted++}`;
  const mintJwt = (): string => jwtOf({ sub: tokenOfCaller(), jti: minted++ });

  test.each([
    ["reads the caller", tokenOfCaller],
    ["answers later callers first", async () => (await sleep(100 - (minted++ % 20)), tokenOfCaller())],
    ["mints a token for each call", mint],
  ])(
    "sends and retries each event with its caller's token, in order, if the function %s",
    async (_, token) => {
      let calls = 0;
      const { publishAs, requests } = setUp(token, () => {
        if (calls++ % 3 === 0) throw failureWithRetry();
      });
      const users = numbers(20).map((number) => (number % 4 < 2 ? "ann" : "bob"));
      const ids = users.map((user, number) => `${user}.${number}`);
      const receipts = outcomes(users.map((user, number) => publishAs(user, ids[number]!)));
      expect(await after(29_000, receipts)).toEqual(ids);
      const userOf = (text: string) => text.split(".")[0];
      for (const request of requests)
        expect(new Set(request.ids.map(userOf))).toEqual(new Set([userOf(request.token)]));
      expect(requests.filter((_, call) => call % 3 !== 0).flatMap((request) => request.ids)).toEqual(ids);
      expect(vi.getTimerCount()).toBe(0);
    },
  );

  test("puts events with the same token in full batches, also if the function is async", async () => {
    const { publishAs, requests } = setUp(async () => tokenOfCaller());
    const receipts = numbers(1_024).map((id) => publishAs(`user${id % 2}`, String(id), String(id)));
    expect(await after(10, outcomes(receipts))).toHaveLength(1_024);
    expect(requests.map(({ ids }) => ids.length)).toEqual([256, 256, 256, 256]);
  });

  test("replaces an expired token with a new one of the same caller", async () => {
    minted = 0;
    const { publishAs, requests } = setUp(mint, (token) => {
      if (token === "ann.0") throw failure(Code.Unauthenticated, "TOKEN_EXPIRED");
    });
    expect(await after(10, outcomes([publishAs("ann", "a"), publishAs("bob", "b")]))).toEqual(["a", "b"]);
    expect(requests.map(({ token }) => token)).toEqual(["ann.0", "ann.3", "bob.1"]);
  });

  const fail = (error: Error): never => {
    throw error;
  };
  test.each<[string, () => string | Promise<string>, Error | undefined, string]>([
    ["throws", () => fail(new Error("no session")), undefined, "refused UNREACHABLE"],
    ["is gone", () => fail(new ConnectError("", Code.Unauthenticated)), undefined, "refused UNREACHABLE"],
    ["never arrives", () => new Promise(() => {}), undefined, "refused UNREACHABLE"],
    ["is no header value", () => "a\nb", undefined, "refused UNREACHABLE"],
    ["has expired", () => "bad", failure(Code.Unauthenticated, "TOKEN_EXPIRED"), "refused TOKEN_EXPIRED"],
    ["lacks a scope", () => "bad", failure(Code.PermissionDenied, "SCOPE_MISSING"), "refused SCOPE_MISSING"],
    ["is told to wait", () => "bad", failureWithRetry(10_000), "refused PRODUCER_UNAVAILABLE"],
  ])("a token that %s delays no other key", async (_, badToken, error, expected) => {
    const { publishAs } = setUp(
      () => (tokenOfCaller() === "eve" ? badToken() : tokenOfCaller()),
      (token) => token === "bad" && fail(error!),
    );
    const failing = outcomes(numbers(50).map((id) => publishAs("eve", "e", String(id))));
    for (const ms of [0, 10, 1_000]) {
      await vi.advanceTimersByTimeAsync(ms);
      expect(await after(2, outcome(publishAs("ann", "a", "other")))).toBe("a");
    }
    expect(await after(30_000, failing)).toEqual(numbers(50).map(() => expected));
  });

  test.each([
    ["cannot be fetched", () => fail(new Error("no session")), "refused UNREACHABLE"],
    ["has expired", () => "bad", "refused TOKEN_EXPIRED"],
  ])("an event is published after an earlier one with its key whose token %s", async (_, bad, expected) => {
    const { publishAs } = setUp(
      () => (tokenOfCaller() === "eve" ? bad() : tokenOfCaller()),
      (token) => token === "bad" && fail(failure(Code.Unauthenticated, "TOKEN_EXPIRED")),
    );
    const receipts = outcomes([publishAs("eve", "e"), publishAs("ann", "a")]);
    expect(await after(36_000, receipts)).toEqual([expected, "a"]);
  });

  test("callers with expired tokens do not hold up a valid caller with the same key", async () => {
    const { publishAs } = setUp(
      tokenOfCaller,
      (token) => token !== "ann" && fail(failure(Code.Unauthenticated, "TOKEN_EXPIRED")),
    );
    const expired = outcomes(numbers(5).map((id) => publishAs(`expired${id}`, "e")));
    await vi.advanceTimersByTimeAsync(4_000);
    expect(await after(10_000, outcome(publishAs("ann", "a")))).toBe("a");
    expect(await expired).toEqual(numbers(5).map(() => "refused TOKEN_EXPIRED"));
  });

  test("an expired token that is refreshed in the background is waited for", async () => {
    let token = "old";
    setTimeout(() => (token = "new"), 10_000);
    const { publishAs } = setUp(
      () => token,
      (sent) => sent === "old" && fail(failure(Code.Unauthenticated, "TOKEN_EXPIRED")),
    );
    const first = outcome(publishAs("ann", "a"));
    await vi.advanceTimersByTimeAsync(1_000);
    expect(await after(28_000, Promise.all([first, outcome(publishAs("ann", "b"))]))).toEqual(["a", "b"]);
  });

  test("a function that answers one call at a time is called once for each event, and no event fails", async () => {
    let [queue, calls] = [Promise.resolve("t"), 0];
    const { publishAs } = setUp(() => (calls++, (queue = queue.then(async () => (await sleep(200), "t")))));
    const ids = numbers(200).map(String);
    expect(await after(41_000, outcomes(ids.map((id) => publishAs("ann", id, id))))).toEqual(ids);
    // One more call checks whether it mints tokens.
    expect(calls).toBe(201);
  });

  test("a token function has as long as the client's timeout", async () => {
    const { publishAs } = setUp(async () => (await sleep(12_000), "t"), undefined, { timeoutMs: 25_000 });
    expect(await after(13_000, outcome(publishAs("ann", "a")))).toBe("a");
  });

  test("an error does not quote a token that is no header value", async () => {
    const { weir, publishAs } = setUp(() => "secret\nvalue");
    const errors = Promise.all(
      [publishAs("ann", "a"), weir.get("events/a")].map((call) => call.catch(String)),
    );
    expect(await after(31_000, errors)).toEqual([0, 1].map(() => expect.not.stringContaining("secret")));
  });

  test("cancelling an event that waits for its token frees its key, and leaves no timer", async () => {
    const { weir, publishAs } = setUp(() => caller.getStore() ?? new Promise(() => {}));
    const controller = new AbortController();
    const receipts = outcomes([
      weir.publish(eventOf("e"), { signal: controller.signal }),
      publishAs("ann", "a"),
    ]);
    expect(await after(100, receipts)).toBe("pending");
    controller.abort();
    expect(await after(2, receipts)).toEqual(["refused CANCELLED", "a"]);
    expect(vi.getTimerCount()).toBe(0);
  });

  test.each([
    ["mints", mintJwt, []],
    ["fetches", async () => (await sleep(50), mintJwt()), [expect.stringContaining("cache the promise")]],
  ])(
    // This fails if the SDK can no longer read the async context, which Node.js keeps in private fields.
    "a loop with one key sends full batches to a distant server if the function %s a JWT for every call",
    async (_, token, advice) => {
      const { publishAs, requests, warnings } = setUp(token, () => sleep(150));
      const ids = numbers(2_000).map(String);
      expect(await after(2_000, outcomes(ids.map((id) => publishAs("ann", id))))).toEqual(ids);
      expect([requests.flatMap((request) => request.ids), warnings]).toEqual([ids, advice]);
    },
  );

  test.each([false, true])(
    "a loop that changes the user in a variable shares no token (async: %s)",
    async (isAsync) => {
      let user = "";
      const { weir, requests } = setUp(() => (isAsync ? Promise.resolve(user) : user));
      const users = ["ann", "bob", "eve", "bob"];
      await after(10, outcomes(users.map((each) => weir.publish(eventOf((user = each))))));
      expect(requests).toEqual(users.map((each) => ({ token: each, ids: [each] })));
    },
  );

  test("a loop that changes the user in a variable shares a minted JWT only among that user's events", async () => {
    let user = "";
    const { weir, requests } = setUp(() => jwtOf({ sub: user, serial: minted++ }));
    const users = ["ann", "ann", "ann", "ann", "bob", "eve", "bob"];
    await after(10, outcomes(users.map((each) => weir.publish(eventOf((user = each))))));
    expect(requests.flatMap(({ token, ids }) => ids.map(() => claimsIn(token).sub))).toEqual(users);
    expect(requests.map(({ ids }) => ids)).toContainEqual(["ann", "ann", "ann"]);
  });

  const newKey = (): string => `weir_ak_${minted++}`;
  const kinds: [string, (user: string, keys: Map<string, string>) => string | Promise<string>][] = [
    ["makes an API key on each call", newKey],
    ["fetches an API key on each call", async () => (await sleep(5), newKey())],
    [
      "fetches API keys into an empty cache",
      async (user, keys) => keys.get(user) ?? (await sleep(5), keys.set(user, newKey()).get(user)!),
    ],
    ["makes tokens that only look like a JWT", () => `a.${btoa(String(minted++))}.b`],
    ["makes JWTs that name no user", () => jwtOf({ jti: minted++ })],
    ["makes JWTs that differ in a scope", (user) => jwtOf({ sub: "shop", scope: user, jti: minted++ })],
  ];
  test.each(kinds)("each event of a loop has its own user's token if the function %s", async (_, make) => {
    let user = "";
    const [keys, owners] = [new Map<string, string>(), new Map<string, string>()];
    const { weir, requests } = setUp(async () => {
      const owner = user;
      const token = await make(owner, keys);
      owners.set(token, owner);
      return token;
    });
    const users = ["ann", "ann", "bob", "bob", "cy", "dee", "ann", "dee"];
    await after(100, outcomes(users.map((each) => weir.publish(eventOf((user = each))))));
    expect(requests.flatMap(({ token, ids }) => ids.map(() => owners.get(token)))).toEqual(users);
  });

  test("a retry keeps its user's token, although the loop has moved on to another user", async () => {
    let [user, calls] = ["", 0];
    const { weir, requests } = setUp(
      () => user,
      () => calls++ === 0 && fail(failureWithRetry()),
    );
    await after(5_000, outcomes(["ann", "bob"].map((each) => weir.publish(eventOf((user = each))))));
    expect(requests).toEqual(["ann", "ann", "bob"].map((each) => ({ token: each, ids: [each] })));
  });

  test("an expired JWT is replaced only by one of the same user", async () => {
    let [user, isOld] = ["", true];
    const { weir, requests } = setUp(
      () => jwtOf({ sub: user, isOld }),
      (token) => claimsIn(token).isOld && fail(failure(Code.Unauthenticated, "TOKEN_EXPIRED")),
    );
    const receipts = ["ann", "bob"].map((each) => weir.publish(eventOf((user = each))).catch(String));
    isOld = false;
    expect(await after(5_000, Promise.all(receipts))).toMatchObject([
      expect.stringContaining("another user's token"),
      { name: "bob" },
    ]);
    for (const { token, ids } of requests) expect(ids).toEqual([claimsIn(token).sub]);
  });

  test("a function that takes each JWT from a list of users never has one replace another", async () => {
    const given: string[] = [];
    const { weir, requests } = setUp(() => given[given.push(jwtOf({ sub: `user${minted++}` })) - 1]!);
    await after(100, outcomes(numbers(6).map((id) => weir.publish(eventOf(String(id))))));
    expect(new Set(requests.map(({ token }) => token)).size).toBe(6);
  });

  test("a loop with one key that makes an API key for each event takes a round trip for each, in order", async () => {
    const { publishAs, requests, warnings } = setUp(newKey, () => sleep(150));
    const ids = numbers(500).map(String);
    expect(await after(80_000, outcomes(ids.map((id) => publishAs("ann", id))))).toEqual(ids);
    expect(requests.map((request) => request.ids)).toEqual(ids.map((id) => [id]));
    expect(warnings).toEqual([expect.stringContaining("cache your tokens")]);
  });

  test("if that takes more than ten minutes, the remaining events fail with the advice to cache", async () => {
    const { publishAs } = setUp(newKey, () => sleep(7_000));
    const receipts = numbers(100).map((id) => publishAs("ann", String(id)).catch(String));
    const results = await after(600_001, Promise.all(receipts));
    expect(results[84]).toMatchObject({ name: "84" });
    expect(results.slice(85)).toEqual(
      numbers(15).map(() => expect.stringMatching(/after 600000 ms.*cache your tokens/)),
    );
  });

  test("a burst with one key and a new caller for each event does not time out on a distant server", async () => {
    const { publishAs, requests, warnings } = setUp(mint, () => sleep(150));
    const ids = numbers(2_000).map(String);
    expect(await after(310_000, outcomes(ids.map((id) => publishAs(id, id))))).toEqual(ids);
    expect(requests.flatMap((request) => request.ids)).toEqual(ids);
    expect(warnings).toEqual([expect.stringContaining("cache your tokens")]);
  });

  test("such a burst waits for ten minutes at most", async () => {
    const { publishAs } = setUp(mint, () => sleep(7_000));
    const results = await after(
      600_001,
      outcomes(numbers(100).map((id) => publishAs(`user${id}`, String(id)))),
    );
    expect(results[84]).toBe("84");
    expect(results[99]).toBe("refused DEADLINE_EXCEEDED");
  });

  test("such a burst fails after 30 seconds in an outage, with few requests", async () => {
    const { publishAs, requests } = setUp(mint, () => fail(failureWithRetry(1_000)));
    const results = await after(
      30_001,
      outcomes(numbers(100).map((id) => publishAs(`user${id}`, String(id)))),
    );
    expect(results).toEqual(numbers(100).map(() => expect.stringMatching(/^refused/)));
    expect(requests.length).toBeLessThanOrEqual(30);
  });

  test("weirErrorOf returns Weir's answer from a PublishError", async () => {
    const { publishAs } = setUp(tokenOfCaller, () => fail(failure(Code.PermissionDenied, "SCOPE_MISSING")));
    expect(await after(2, publishAs("ann", "a").catch(weirErrorOf))).toMatchObject({
      code: Code.PermissionDenied,
      reason: "SCOPE_MISSING",
    });
  });
});

describe("the warning about a token that is fetched many times at once", () => {
  /** Each answer arrives in its own turn of the event loop, as responses do. */
  const fetchToken = (sub: string) =>
    new Promise<string>((resolve) => setImmediate(resolve, jwtOf({ sub, jti: Math.random() })));
  async function warningsOf(token: () => Promise<string>, users: number): Promise<string[]> {
    const { publishAs, warnings } = setUp(token);
    await Promise.all(numbers(200).map((id) => publishAs(`user${id % users}`, String(id), String(id))));
    return warnings;
  }

  test("is logged once if the function caches only the result", async () => {
    let cached: string | undefined;
    const warnings = await warningsOf(async () => (cached ??= await fetchToken("shop")), 1);
    expect(warnings).toEqual([expect.stringContaining("cache the promise")]);
  });

  test("is not logged if the function caches the promise", async () => {
    let cached: Promise<string> | undefined;
    expect(await warningsOf(async () => await (cached ??= fetchToken("shop")), 1)).toEqual([]);
  });

  test("is not logged if each fetch is for another user", async () => {
    expect(await warningsOf(() => fetchToken(tokenOfCaller()), 200)).toEqual([]);
  });
});

describe("under fake timers that nobody advances", () => {
  beforeEach(() => void vi.useFakeTimers({ toNotFake: ["nextTick"] }));
  afterEach(() => void vi.useRealTimers());

  test.each([
    ["a fixed token", "t"],
    ["a token function", async () => "t"],
  ])("publish completes with %s, and still sends one batch", async (_, token) => {
    const { publishAs, requests } = setUp(tokenOfCaller, undefined, { token });
    for (const ids of [["a", "b", "c"], ["d"]])
      expect(await outcomes(ids.map((id) => publishAs("ann", id)))).toEqual(ids);
    expect(requests.map(({ ids }) => ids)).toEqual([["a", "b", "c"], ["d"]]);
  });

  test("a publisher's event is sent without a flush", async () => {
    await using publisher = setUp(tokenOfCaller).weir.publisher();
    expect(await outcome(publisher.publish(eventOf("a")))).toBe("a");
  });
});

describe("the identity is that of whoever created", () => {
  test("a publisher", async () => {
    const { weir, requests } = setUp(tokenOfCaller);
    const publisher = caller.run("ann", () => weir.publisher());
    await caller.run("bob", () => publisher.publish(eventOf("1")));
    await caller.run("eve", () => Promise.all([publisher.publish(eventOf("2")), publisher.close()]));
    expect(requests.map(({ token }) => token)).toEqual(["ann", "ann"]);
  });

  test.each([createWeirClient, createWeirTailClient])("a tail (%#)", async (create) => {
    const transport = createRouterTransport(({ rpc }) =>
      rpc(TailService.method.tailEvents, (_, { requestHeader }) => {
        throw new ConnectError(tokenIn(requestHeader), Code.PermissionDenied);
      }),
    );
    const weir = create({ transport, token: tokenOfCaller });
    const tail = caller.run("ann", () => weir.tail());
    await expect(caller.run("bob", () => tail[Symbol.asyncIterator]().next())).rejects.toThrow("ann");
  });

  test("a consumer", async () => {
    const tokens = new Set<string>();
    const stop = new AbortController();
    const transport = createRouterTransport(
      ({ service }) =>
        service(DeliveryService, {
          pullDeliveries: () => ({
            lease: { seconds: 60n },
            deliveries: ["1", "2"].map((ackId) => ({ ackId, event: { cloudEvent: {}, receiveTime: {} } })),
          }),
          ackDeliveries: () => ({}),
          releaseDeliveries: () => ({}),
          reportConsumer: () => ({}),
        }),
      {
        transport: {
          interceptors: [(next) => (request) => (tokens.add(tokenIn(request.header)), next(request))],
        },
      },
    );
    const weir = createWeirClient({ transport, token: tokenOfCaller });
    const handler = async () => {
      // Stopping releases the second delivery.
      caller.run("bob", () => stop.abort());
      await sleep(0);
    };
    await caller.run("ann", () => weir.consume("s", handler, { signal: stop.signal, concurrency: 1 }));
    expect([...tokens]).toEqual(["ann"]);
  });
});
