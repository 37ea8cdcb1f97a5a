import { Code } from "@connectrpc/connect";
import { expect, onTestFinished, test } from "vitest";

import { DEFAULT_TENANT_LIMITS } from "#core/tenants/limits.ts";
import { SearchService } from "#gen/weir/v1/search_pb.ts";

import { weirErrorOf } from "../../../sdk/index.ts";
import { type ServerContext } from "../../../server/context.ts";
import { createWaitForStoring } from "../../../server/search/wait-for-storing.ts";
import { createTenantLimiter } from "../../../server/tenants/limiter.ts";
import { useDatabase } from "../../support/postgres/fixture.ts";

const MAX_WAITING = 1_000;
const suite = useDatabase();

/** A server's wait, whose log has one event that is not stored until the test calls `store`. */
function setUp() {
  let committed = 0n;
  const range = { start: 0n, end: 1n };
  const admin = {
    logRanges: () => Promise.resolve(new Map([[0, { ...range, start: committed }]])),
    committedOffsets: () => Promise.resolve(new Map([[0, committed]])),
  };
  const context = {
    persist: { group: "g", topic: "t" },
    adminDatabase: suite.db,
    progressDatabase: suite.db,
    eventLog: { admin },
  };
  const wait = createWaitForStoring(context as unknown as ServerContext);
  const call = new AbortController();
  onTestFinished(() => call.abort());
  return { wait, signal: call.signal, store: () => (committed = range.end) };
}

test("1,000 calls can wait, another is refused at once, and a call that ends makes room", async () => {
  const { wait, signal, store } = setUp();
  const leaving = new AbortController();
  const left = wait(leaving.signal);
  const waiting = Array.from({ length: MAX_WAITING - 1 }, () => wait(signal));
  expect(await wait(signal).catch(weirErrorOf)).toMatchObject({
    code: Code.Unavailable,
    reason: "STREAM_CAPACITY",
  });

  leaving.abort(new Error("left"));
  await expect(left).rejects.toThrow("left");
  waiting.push(wait(signal));
  await expect(wait(signal)).rejects.toThrow("Too many calls are waiting");

  store();
  expect(await Promise.all(waiting)).toEqual(Array(MAX_WAITING).fill(true));
  expect(await wait(signal)).toBe(true);
});

test.each([
  // Fifty more wait in the tenant's own queue.
  ["aggregateEvents", DEFAULT_TENANT_LIMITS.searches + 50],
  ["searchEvents", DEFAULT_TENANT_LIMITS.searches],
  ["exportEvents", 1],
] as const)("a tenant's limit on calls of %s leaves room for others to wait", async (method, allowed) => {
  const { wait, signal, store } = setUp();
  const limiter = createTenantLimiter(0);
  // With the default rate, most calls would be refused before they reach the limit on concurrent calls.
  const limits = { ...DEFAULT_TENANT_LIMITS, requestsPerSecond: MAX_WAITING };
  async function call(id: string): Promise<boolean> {
    const admit = limiter.charge({ id, limits }, SearchService.method[method], signal);
    const served = new AbortController();
    await admit(served.signal);
    return wait(signal).finally(() => served.abort());
  }
  const flood = Array.from({ length: MAX_WAITING }, () =>
    call("noisy").catch((error: unknown) => weirErrorOf(error)?.reason),
  );
  const other = call("quiet");
  store();
  expect(await other).toBe(true);
  expect(await Promise.all(flood)).toEqual([
    ...Array<boolean>(allowed).fill(true),
    ...Array<string>(MAX_WAITING - allowed).fill("TENANT_LIMIT"),
  ]);
});
