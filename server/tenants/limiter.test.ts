import { type DescMethod } from "@bufbuild/protobuf";
import { type ConnectError } from "@connectrpc/connect";
import { expect, onTestFinished, test, vi } from "vitest";
import { DEFAULT_TENANT_LIMITS, type TenantLimits } from "#core/tenants/limits.ts";
import { DeliveryService } from "#gen/weir/v1/delivery_pb.ts";
import { SearchService } from "#gen/weir/v1/search_pb.ts";
import { SubscriptionService } from "#gen/weir/v1/subscription_pb.ts";
import { TailService } from "#gen/weir/v1/tail_pb.ts";
import { createTenantLimiter } from "./limiter.ts";
import { chargeViewer } from "./viewer-limits.ts";

const { listSubscriptions, pauseSubscription, testSubscription } = SubscriptionService.method;
const { searchEvents, exportEvents } = SearchService.method;

function setUp(own: Partial<TenantLimits>) {
  const clock = { ms: 0 };
  const limiter = createTenantLimiter(600_000, () => clock.ms);
  const limits = { ...DEFAULT_TENANT_LIMITS, ...own };
  const admit = async (id: string, method: DescMethod, { signal }: AbortController) =>
    limiter.charge({ id, limits }, method, signal)(signal);
  /** Starts a call. Its result is "ok" or the error's message. */
  const start = (method: DescMethod, id = "a") => {
    const call = new AbortController();
    const result = admit(id, method, call).then(
      () => "ok",
      (error: ConnectError) => error.rawMessage,
    );
    return { result, end: () => call.abort() };
  };
  /** How many of `count` calls, one after the other, are allowed. */
  const allowed = async (count: number, method: DescMethod, id?: string): Promise<number> => {
    let total = 0;
    for (let i = 0; i < count; i += 1) {
      const { result, end } = start(method, id);
      if ((await result) === "ok") total += 1;
      end();
    }
    return total;
  };
  const meter = async (id = "a", method: DescMethod = listSubscriptions) => {
    const call = new AbortController();
    return admit(id, method, call).finally(() => call.abort());
  };
  return { meter, clock, limiter, limits, start, allowed };
}

test("a tenant can use ten seconds of its request rate at once, and then only the rate", async () => {
  const { clock, start, allowed } = setUp({ requestsPerSecond: 3 });
  expect(await allowed(40, listSubscriptions)).toBe(30);
  expect(await start(searchEvents).result).toBe("Too many requests per second: the limit is 3. Retry later.");
  expect(await allowed(5, pauseSubscription, "b")).toBe(3);
  clock.ms += 2_000;
  expect(await allowed(40, listSubscriptions)).toBe(6);
});

test("work beyond a minute of the rate must be waited for, but only by calls that cause more", async () => {
  const { clock, meter, start } = setUp({ requestsPerSecond: 10 });
  const work = await meter();
  work.charge({ bytes: 599 * 512 });
  work.charge({ ms: 31 });
  expect(() => work.charge()).toThrow("the limit of 10 requests per second allows. Retry in 3 s.");
  expect(await start(listSubscriptions).result).toBe("ok");
  (await meter("b")).charge();
  clock.ms += 3_000;
  work.charge();
});

test("pulls are rejected a minute before nacks, extensions and changes", async () => {
  const { meter } = setUp({ requestsPerSecond: 10 });
  const { pullDeliveries, nackDeliveries, extendLeases } = DeliveryService.method;
  const pull = await meter("a", pullDeliveries);
  const others = await Promise.all(
    [nackDeliveries, extendLeases, pauseSubscription].map((each) => meter("a", each)),
  );
  pull.record({ ms: 1_200 });
  expect(pull.charge).toThrow("Retry in 60 s.");
  for (const { charge } of others) charge();
  pull.record({ ms: 10 });
  for (const { charge } of others) expect(charge).toThrow("Retry in 1 s.");
});

test("work that is recorded afterwards is remembered until it is paid for", async () => {
  const { clock, meter } = setUp({ requestsPerSecond: 10 });
  (await meter()).record({ ms: 6_000 });
  clock.ms += 300_000;
  expect((await meter()).charge).toThrow("Retry in 240 s.");
});

test("reading events for too long delays streams and then rejects searches, but no cheap call", async () => {
  const { clock, meter, start } = setUp({ requestsPerSecond: 10 });
  const work = await meter();
  const search = async (ms: number) => {
    const call = start(searchEvents);
    const result = await call.result;
    clock.ms += ms;
    call.end();
    return result;
  };
  expect(await search(6_000)).toBe("ok");
  expect(work.readWaitMs()).toBe(0);
  work.record({ readMs: 400 });
  expect(work.readWaitMs()).toBe(4_000);
  expect(await search(1_000)).toBe("ok");
  for (const method of [searchEvents, DeliveryService.method.listDeliveries, TailService.method.tailEvents])
    expect(await start(method).result).toContain("Retry in 13 s.");
  expect((await meter()).charge).not.toThrow();
  expect((await meter("b")).readWaitMs()).toBe(0);
  clock.ms += 8_000;
  expect(await search(0)).toBe("ok");
});

test("tests are counted by the minute", async () => {
  const { clock, allowed } = setUp({ testsPerMinute: 7 });
  expect(await allowed(9, testSubscription)).toBe(7);
  clock.ms += 20_000;
  expect(await allowed(9, testSubscription)).toBe(2);
});

test.each([
  [TailService.method.tailEvents, { tails: 1 }, "open tails"],
  [DeliveryService.method.pullDeliveries, { pulls: 1 }, "concurrent pulls"],
  [exportEvents, {}, "concurrent exports"],
])("a long call beyond its limit is rejected at once (%#)", async (method, limits, unit) => {
  const { start } = setUp(limits);
  const first = start(method);
  expect(await first.result).toBe("ok");
  expect(await start(method).result).toBe(`Too many ${unit}: the limit is 1. Retry later.`);
  expect(await start(method, "b").result).toBe("ok");
  expect(await start(searchEvents).result).toBe("ok");
  first.end();
  expect(await start(method).result).toBe("ok");
});

test("searches beyond the limit wait in a short queue", async () => {
  const { start } = setUp({ searches: 1 });
  const calls = Array.from({ length: 51 }, () => start(searchEvents));
  expect(await start(searchEvents).result).toContain("Too many concurrent searches");
  for (const { result, end } of calls) {
    expect(await result).toBe("ok");
    end();
  }
});

test("a limit of 0 allows nothing, and a changed limit applies to the next call", async () => {
  const { limits, start } = setUp({ searches: 0, testsPerMinute: 0 });
  expect(await start(searchEvents).result).toContain("ask for a higher limit");
  expect(await start(testSubscription).result).toContain("ask for a higher limit");
  limits.searches = 1;
  expect(await start(searchEvents).result).toBe("ok");
});

test("idle tenants are forgotten, and those with open calls are not", async () => {
  const { clock, limiter, start, allowed } = setUp({});
  await start(exportEvents, "busy").result;
  for (let i = 0; i < 100; i += 1) await allowed(1, searchEvents, String(i));
  clock.ms += 60_000;
  expect(await start(exportEvents, "busy").result).toContain("Too many");
  expect(limiter.size).toBe(1);
});

test("a viewer's token, its filter and all viewers have limits, which leave the tenant's own alone", async () => {
  const { limiter, limits, allowed } = setUp({});
  const { tailEvents } = TailService.method;
  /** How many tails open. Without `token`, each has its own. */
  const opened = async (count: number, user: string, token?: string): Promise<number> => {
    const results = await Promise.allSettled(
      Array.from({ length: count }, async (_, i) => {
        const { signal } = new AbortController();
        const viewer = { share: { tenant: "a", filter: user }, limits, principal: token ?? `${user}${i}` };
        return chargeViewer(limiter, viewer, tailEvents, signal)(signal);
      }),
    );
    return results.filter(({ status }) => status === "fulfilled").length;
  };
  expect(await opened(2_000, "ann", "one")).toBe(4);
  expect(await opened(1_000, "ann")).toBe(996);
  expect(await opened(1_000, "bob")).toBe(1_000);
  expect(await opened(1_000, "cat")).toBe(500);
  expect(await allowed(1, tailEvents)).toBe(1);
});

test("a tenant's aggregations wait for half a minute, and let its searches go first", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const { start } = setUp({ searches: 1 });
  const [running, next, last] = [1, 2, 3].map(() => start(SearchService.method.aggregateEvents));
  const search = start(searchEvents);
  await vi.advanceTimersByTimeAsync(29_000);
  running!.end();
  expect(await search.result).toBe("ok");
  search.end();
  expect(await next!.result).toBe("ok");
  await vi.advanceTimersByTimeAsync(1_000);
  expect(await last!.result).toContain("Too many concurrent searches");
});
