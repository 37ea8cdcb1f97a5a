import { describe, expect, onTestFinished, test, vi } from "vitest";

import { type Share } from "../tenants/shares.ts";
import { type WorkMeter } from "../tenants/work.ts";
import { createExportAdmission } from "./export-admission.ts";

const { signal } = new AbortController();
const FREE: WorkMeter = { charge() {}, record() {}, readWaitMs: () => 0 };

async function* batches(): AsyncGenerator<number> {
  yield* [1, 2];
}

test("tenants that are slow to take their events keep no other export from reading", async () => {
  const admit = createExportAdmission(1, false);
  const start = async (tenant: string, ended = signal) => {
    const reader = (await admit({ tenant }, FREE, ended)).inTurn(batches())[Symbol.asyncIterator]();
    expect((await reader.next()).value).toBe(1);
    return reader;
  };
  const call = new AbortController();
  await start("a", call.signal);
  const [next] = await Promise.all(Array.from("bcdefgh", (tenant) => start(tenant)));
  expect((await next!.next()).value).toBe(2);
  await expect(start("i")).rejects.toThrow("Too many concurrent exports and aggregations.");
  call.abort();
  await start("i");
  using operator = await admit("operator", FREE, signal);
  expect((await operator.inTurn(batches())[Symbol.asyncIterator]().next()).value).toBe(1);
});

test("an export that has begun waits for its turn for as long as it takes", { tags: "slow" }, async () => {
  const admit = createExportAdmission(1, false);
  const reader = (await admit({ tenant: "a" }, FREE, signal)).inTurn(batches())[Symbol.asyncIterator]();
  await reader.next();
  const operator = await admit("operator", FREE, signal);
  const next = reader.next();
  const late = (await admit({ tenant: "b" }, FREE, signal)).inTurn(batches())[Symbol.asyncIterator]();
  await expect(late.next()).rejects.toThrow("Too many concurrent exports and aggregations.");
  operator[Symbol.dispose]();
  expect((await next).value).toBe(2);
});

test("each read of a tenant is counted, and waits for the tenant's allowance", async () => {
  const record = vi.fn<WorkMeter["record"]>();
  const call = new AbortController();
  const work = { ...FREE, record, readWaitMs: () => record.mock.calls.length * 60_000 };
  const turns = await createExportAdmission(4, false)({ tenant: "a" }, work, call.signal);
  const reader = turns.inTurn(batches())[Symbol.asyncIterator]();
  await reader.next();
  const next = reader.next();
  setImmediate(() => call.abort());
  await expect(next).rejects.toThrow("aborted");
  expect(record.mock.calls).toEqual([[{ readMs: expect.any(Number) }]]);
});

describe("aggregations", () => {
  /** Returns a function that starts a call, which reads for some time. Its result is the second at which it ended. */
  function createServer() {
    vi.useFakeTimers({ now: 0 });
    onTestFinished(() => void vi.useRealTimers());
    const admit = createExportAdmission(4, false);
    return async (share: Share, readMs: number, kind: "export" | "aggregation" = "aggregation") => {
      async function* steps(): AsyncGenerator<void> {
        for (let ms = 0; ms < readMs; ms += 500)
          yield await new Promise<void>((done) => void setTimeout(done, 500));
      }
      try {
        using turns = await admit(share, FREE, signal, kind);
        await Array.fromAsync(turns.inTurn(steps()));
        return Date.now() / 1_000;
      } catch {
        return `refused after ${Date.now() / 1_000} s`;
      }
    };
  }

  async function resultsOf<T>(calls: readonly Promise<T>[]): Promise<T[]> {
    await vi.runAllTimersAsync();
    return Promise.all(calls);
  }

  test("the operator's twenty wait their turn, and keep neither an export nor a viewer waiting", async () => {
    const call = createServer();
    const dashboard = Array.from({ length: 20 }, () => call("operator", 4_000));
    await vi.advanceTimersByTimeAsync(0);
    const others = [call("operator", 500, "export"), call({ tenant: "a", filter: "subject = a" }, 1_000)];
    expect(await resultsOf(others)).toEqual([0.5, 1.5]);
    expect(await resultsOf(dashboard)).toEqual(dashboard.map((_, at) => 4 * Math.ceil((at + 1) / 3)));
  });

  test("those of many tenants all end, and do not keep the operator waiting", async () => {
    const call = createServer();
    const ofTenants = Array.from({ length: 40 }, (_, at) => call({ tenant: String(at % 20) }, 1_000));
    await vi.advanceTimersByTimeAsync(0);
    expect(await resultsOf([call("operator", 1_000)])).toEqual([1]);
    expect(await resultsOf(ofTenants)).toEqual(ofTenants.map(() => expect.any(Number)));
  });

  test("the wait and the queue are limited", async () => {
    const call = createServer();
    const exports = Array.from({ length: 4 }, () => call("operator", 60_000, "export"));
    const others = [call({ tenant: "a" }, 500), call({ tenant: "b", filter: "subject = b" }, 500)];
    const flood = Array.from({ length: 104 }, () => call("operator", 500));
    expect(await resultsOf(others)).toEqual(["refused after 30 s", "refused after 5 s"]);
    const results = await resultsOf(flood);
    expect([results[0], results.at(-1)]).toEqual(["refused after 30 s", "refused after 0 s"]);
    expect(await resultsOf(exports)).toEqual([60, 60, 60, 60]);
  });
});
