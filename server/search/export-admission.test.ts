import { expect, test, vi } from "vitest";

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
