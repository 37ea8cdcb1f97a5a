import { describe, expect, test } from "vitest";
import { createSemaphore } from "./semaphore.ts";

const never = new AbortController().signal;

async function acquire(semaphore: ReturnType<typeof createSemaphore>): Promise<Disposable> {
  const permit = await semaphore.acquire(never);
  if (permit === undefined) throw new Error("No permit was available.");
  return permit;
}

describe("a semaphore", () => {
  test("grants permits up to the limit, then serves waiters in order", async () => {
    const semaphore = createSemaphore({ concurrency: 2, queue: 2, waitMs: 10_000 });
    const [first, second] = [await acquire(semaphore), await acquire(semaphore)];
    const order: string[] = [];
    const third = acquire(semaphore).then((permit) => (order.push("third"), permit));
    const fourth = acquire(semaphore).then((permit) => (order.push("fourth"), permit));
    expect(semaphore.waiting).toBe(2);

    first[Symbol.dispose]();
    first[Symbol.dispose](); // releasing twice has no effect
    const permit = await third;
    expect(order).toEqual(["third"]);
    expect(semaphore.waiting).toBe(1);

    second[Symbol.dispose]();
    (await fourth)[Symbol.dispose]();
    permit[Symbol.dispose]();
    const again = [await acquire(semaphore), await acquire(semaphore)];
    expect(again).toHaveLength(2);
    expect(semaphore.waiting).toBe(0);
  });

  test("serves low-priority waiters last, even if they came first", async () => {
    const semaphore = createSemaphore({ concurrency: 1, queue: 3, waitMs: 10_000 });
    const first = await acquire(semaphore);
    const order: string[] = [];
    const run = async (name: string, priority: "soon" | "later"): Promise<void> => {
      using permit = await semaphore.acquire(never, priority);
      order.push(permit === undefined ? "none" : name);
    };
    const requests = [run("summary", "later"), run("page", "soon"), run("further page", "soon")];
    expect(semaphore.waiting).toBe(3);
    first[Symbol.dispose]();
    await Promise.all(requests);
    expect(order).toEqual(["page", "further page", "summary"]);
  });

  test("evicts the newest low-priority waiter from a full queue for a high-priority one", async () => {
    const semaphore = createSemaphore({ concurrency: 1, queue: 2, waitMs: 10_000 });
    const permit = await acquire(semaphore);
    const [first, second] = [semaphore.acquire(never, "later"), semaphore.acquire(never, "later")];
    expect(await semaphore.acquire(never, "later")).toBeUndefined();
    const page = semaphore.acquire(never);
    expect(await second).toBeUndefined();
    permit[Symbol.dispose]();
    (await page)![Symbol.dispose]();
    expect(await first).toBeDefined();
  });

  test("rejects immediately if the queue is full", async () => {
    const semaphore = createSemaphore({ concurrency: 1, queue: 1, waitMs: 10_000 });
    const permit = await acquire(semaphore);
    const waiting = acquire(semaphore);
    expect(await semaphore.acquire(never)).toBeUndefined();
    permit[Symbol.dispose]();
    expect(await waiting).toBeDefined();
  });

  test("times out a waiter and frees its queue slot", async () => {
    const semaphore = createSemaphore({ concurrency: 1, queue: 1, waitMs: 20 });
    const permit = await acquire(semaphore);
    expect(await semaphore.acquire(never)).toBeUndefined();
    expect(semaphore.waiting).toBe(0);
    permit[Symbol.dispose]();
    expect(await semaphore.acquire(never)).toBeDefined();
  });

  test("rejects if the signal is aborted before or during the wait", async () => {
    const semaphore = createSemaphore({ concurrency: 1, queue: 1, waitMs: 10_000 });
    const permit = await acquire(semaphore);
    const caller = new AbortController();
    const waiting = semaphore.acquire(caller.signal);
    caller.abort(new Error("gone"));
    await expect(waiting).rejects.toThrow("gone");
    await expect(semaphore.acquire(caller.signal)).rejects.toThrow("gone");
    expect(semaphore.waiting).toBe(0);
    permit[Symbol.dispose]();
    expect(await semaphore.acquire(never)).toBeDefined();
  });
});
