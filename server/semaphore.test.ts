import { describe, expect, test } from "vitest";
import { createSemaphore } from "./semaphore.ts";

const never = new AbortController().signal;

async function acquire(semaphore: ReturnType<typeof createSemaphore>): Promise<Disposable> {
  const permit = await semaphore.acquire(never);
  if (permit === undefined) throw new Error("There was no turn.");
  return permit;
}

describe("turns", () => {
  test("run at once up to the bound, then one after the other in the order of asking", async () => {
    const semaphore = createSemaphore({ concurrency: 2, queue: 2, waitMs: 10_000 });
    const [first, second] = [await acquire(semaphore), await acquire(semaphore)];
    const order: string[] = [];
    const third = acquire(semaphore).then((permit) => (order.push("third"), permit));
    const fourth = acquire(semaphore).then((permit) => (order.push("fourth"), permit));
    expect(semaphore.waiting).toBe(2);

    first[Symbol.dispose]();
    first[Symbol.dispose](); // a second time frees nothing
    const held = await third;
    expect(order).toEqual(["third"]);
    expect(semaphore.waiting).toBe(1);

    second[Symbol.dispose]();
    (await fourth)[Symbol.dispose]();
    held[Symbol.dispose]();
    const again = [await acquire(semaphore), await acquire(semaphore)];
    expect(again).toHaveLength(2);
    expect(semaphore.waiting).toBe(0);
  });

  test("come later where that was said, however early they were asked for", async () => {
    const semaphore = createSemaphore({ concurrency: 1, queue: 3, waitMs: 10_000 });
    const held = await acquire(semaphore);
    const order: string[] = [];
    const run = async (name: string, priority: "soon" | "later"): Promise<void> => {
      using permit = await semaphore.acquire(never, priority);
      order.push(permit === undefined ? "none" : name);
    };
    const requests = [run("summary", "later"), run("page", "soon"), run("further page", "soon")];
    expect(semaphore.waiting).toBe(3);
    held[Symbol.dispose]();
    await Promise.all(requests);
    expect(order).toEqual(["page", "further page", "summary"]);
  });

  test("that may come later make room in a full queue for one that may not, the last of them first", async () => {
    const semaphore = createSemaphore({ concurrency: 1, queue: 2, waitMs: 10_000 });
    const held = await acquire(semaphore);
    const [first, second] = [semaphore.acquire(never, "later"), semaphore.acquire(never, "later")];
    expect(await semaphore.acquire(never, "later")).toBeUndefined();
    const page = semaphore.acquire(never);
    expect(await second).toBeUndefined();
    held[Symbol.dispose]();
    (await page)![Symbol.dispose]();
    expect(await first).toBeDefined();
  });

  test("are refused at once where the queue is full", async () => {
    const semaphore = createSemaphore({ concurrency: 1, queue: 1, waitMs: 10_000 });
    const held = await acquire(semaphore);
    const waiting = acquire(semaphore);
    expect(await semaphore.acquire(never)).toBeUndefined();
    held[Symbol.dispose]();
    expect(await waiting).toBeDefined();
  });

  test("are refused after the wait, and the place in the queue is free again", async () => {
    const semaphore = createSemaphore({ concurrency: 1, queue: 1, waitMs: 20 });
    const held = await acquire(semaphore);
    expect(await semaphore.acquire(never)).toBeUndefined();
    expect(semaphore.waiting).toBe(0);
    held[Symbol.dispose]();
    expect(await semaphore.acquire(never)).toBeDefined();
  });

  test("are given up by the signal, before the wait and during it", async () => {
    const semaphore = createSemaphore({ concurrency: 1, queue: 1, waitMs: 10_000 });
    const held = await acquire(semaphore);
    const caller = new AbortController();
    const waiting = semaphore.acquire(caller.signal);
    caller.abort(new Error("gone"));
    await expect(waiting).rejects.toThrow("gone");
    await expect(semaphore.acquire(caller.signal)).rejects.toThrow("gone");
    expect(semaphore.waiting).toBe(0);
    held[Symbol.dispose]();
    expect(await semaphore.acquire(never)).toBeDefined();
  });
});
