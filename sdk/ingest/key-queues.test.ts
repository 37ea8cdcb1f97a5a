import * as fc from "fast-check";
import { expect, test } from "vitest";
import { createKeyQueues } from "./key-queues.ts";

interface Item {
  readonly key: string;
  readonly bytes: number;
  readonly number: number;
  token: string | undefined;
}

const limits = { events: 4, bytes: 100 };

test("fills a batch from one queue after another, within the limits", () => {
  const queues = createKeyQueues<Item>();
  for (const [number, key] of ["a", "a", "b", "a", "c", "c"].entries())
    queues.add({ key, bytes: 10, number, token: "" });
  expect(queues.open).toEqual({ events: 6, bytes: 60 });
  expect(queues.take("", limits).map(({ number }) => number)).toEqual([0, 1, 3, 2]);
  expect(queues.open).toEqual({ events: 2, bytes: 20 });
  expect(queues.take("", { events: 4, bytes: 15 }).map(({ number }) => number)).toEqual([4]);
  expect(queues.take("", limits)).toEqual([]);
});

test("puts an oversized item in a batch of its own", () => {
  const queues = createKeyQueues<Item>();
  for (const [number, bytes] of [10, 500, 10].entries()) queues.add({ key: "a", bytes, number, token: "" });
  const sizes: number[] = [];
  for (let batch = queues.take("", limits); batch.length > 0; batch = queues.take("", limits)) {
    sizes.push(batch.length);
    queues.reopen(["a"]);
  }
  expect(sizes).toEqual([1, 1, 1]);
});

test("holds back later items behind requeued ones", () => {
  const queues = createKeyQueues<Item>();
  const items = [0, 1, 2, 3].map((number) => ({ key: "a", bytes: 1, number, token: "" }));
  for (const item of items.slice(0, 3)) queues.add(item);
  queues.take("", limits);
  queues.add(items[3]!);
  queues.requeue(items.slice(1, 3));
  expect(queues.open.events).toBe(0);
  expect(queues.take("", limits)).toEqual([]);
  queues.reopen(["a", "never seen"]);
  expect(queues.take("", limits)).toEqual(items.slice(1));
});

test("keeps the remaining item when nearly all of a long queue is removed", () => {
  const queues = createKeyQueues<Item>();
  const items = Array.from({ length: 200_000 }, (_, number) => ({ key: "a", bytes: 1, number, token: "" }));
  for (const item of items) queues.add(item);
  for (const item of items.toReversed()) if (item.number > 0) queues.remove(item);
  expect(queues.take("", limits)).toEqual([items[0]]);
});

/** Adds, takes and removes items as the steps say, and requeues part of each batch. */
function play(steps: readonly { readonly add: string; readonly act: number }[]): {
  readonly done: readonly Item[];
  readonly removed: ReadonlySet<Item>;
  readonly added: readonly Item[];
} {
  const queues = createKeyQueues<Item>();
  const [added, done, removed] = [[] as Item[], [] as Item[], new Set<Item>()];
  const inFlight: Item[][] = [];
  const busy = (): string[] => inFlight.flat().map(({ key }) => key);
  const complete = (failed: number): void => {
    const batch = inFlight.shift() ?? [];
    const finished = batch.slice(0, Math.max(0, batch.length - failed));
    done.push(...finished);
    queues.requeue(batch.slice(finished.length));
    queues.reopen(batch.map(({ key }) => key));
  };
  const take = (): void => {
    const [token = ""] = queues.readyTokens();
    const batch = queues.take(token, limits);
    expect(batch.filter((item) => item.token !== token)).toEqual([]);
    expect(batch.length).toBeLessThanOrEqual(limits.events);
    for (const { key } of batch) expect(busy()).not.toContain(key);
    if (batch.length > 0) inFlight.push(batch);
  };
  for (const { add, act } of steps) {
    const item = {
      key: add,
      bytes: (act * 7) % 60,
      number: added.length,
      token: act % 7 === 0 ? "other" : "",
    };
    added.push(item);
    queues.add(item);
    if (act % 4 === 0) take();
    if (act % 5 === 0) complete(act % 3);
    const victim = added[act % added.length]!;
    if (act % 11 === 0 && !done.includes(victim) && !inFlight.flat().includes(victim)) {
      queues.remove(victim);
      removed.add(victim);
    }
  }
  for (
    let rounds = 0;
    rounds < 10 * steps.length && (queues.open.events > 0 || inFlight.length > 0);
    rounds++
  ) {
    take();
    complete(0);
  }
  expect(queues.open).toEqual({ events: 0, bytes: 0 });
  return { done, removed, added };
}

test("delivers every item once, in order per key, for any sequence of operations", async () => {
  const step = fc.record({ add: fc.constantFrom("a", "b", "c", "d"), act: fc.nat(60) });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 80 }), (steps) => {
      const { done, removed, added } = play(steps);
      for (const key of ["a", "b", "c", "d"]) {
        const wanted = added.filter((item) => item.key === key && !removed.has(item));
        expect(done.filter((item) => item.key === key)).toEqual(wanted);
      }
    }),
  );
});
