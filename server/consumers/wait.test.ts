import { Code, type ConnectError, type HandlerContext } from "@connectrpc/connect";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { type Database } from "#postgres/db/pool.ts";
import { createDoAndWait } from "./wait.ts";

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] }));
afterEach(() => void vi.useRealTimers());

/** A group with no commands and no workers. */
const query = () => Promise.resolve({ rows: [] });
const database = {
  probes: { query },
  pool: { connect: () => Promise.resolve({ query, release() {} }) },
} as unknown as Database;

/** How many seconds a call waits before it times out. */
async function waited(wait: number, deadline: number): Promise<number> {
  const doAndWait = createDoAndWait({
    database,
    withPermit: (context, work) => work(context.signal),
    maxWaiting: 1,
    stopping: new AbortController().signal,
  });
  const context = { signal: new AbortController().signal, timeoutMs: () => deadline * 1_000 };
  const work = () => Promise.resolve({ done: undefined, isReached: () => false });
  let error: unknown;
  doAndWait("group", wait * 1_000, context as unknown as HandlerContext, work).catch(
    (caught: unknown) => (error = caught),
  );
  let seconds = 0;
  for (; error === undefined; seconds += 0.5) await vi.advanceTimersByTimeAsync(500);
  expect((error as ConnectError).code).toBe(Code.DeadlineExceeded);
  return seconds;
}

test("a wait ends early enough to describe the group before the deadline", async () => {
  expect(await waited(60, 30)).toBe(26.5);
  expect(await waited(60, 65)).toBe(60);
  expect(await waited(60, 4)).toBe(3);
});
