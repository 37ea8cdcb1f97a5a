import { expect, test } from "vitest";

import { pause } from "../waits.ts";
import { FairSemaphore, type Requester } from "./fair-semaphore.ts";

/** A semaphore whose running consumers have these names. */
function setUp(limit: number, names: readonly string[]) {
  const semaphore = new FairSemaphore(() => limit);
  const consumers = new Map(names.map((name) => [name, { name }]));
  const leave = new Map([...consumers].map(([name, consumer]) => [name, semaphore.join(consumer)]));
  const holders: (Requester & { name: string })[] = [];
  return {
    leave: (name: string) => leave.get(name)!(),
    async ask(name: string, count: number) {
      for (let asked = 0; asked < count; asked++) {
        const requester = { name, consumer: consumers.get(name) };
        void semaphore.acquire(requester).then(() => holders.push(requester));
      }
      await pause(0);
    },
    finishOne: (name: string) =>
      semaphore.release(
        holders.splice(
          holders.findIndex((each) => each.name === name),
          1,
        )[0]!,
      ),
    /** The holders' names, as one sorted text. */
    held: () =>
      pause(0).then(() =>
        holders
          .map(({ name }) => name)
          .toSorted()
          .join(""),
      ),
  };
}

test.each([
  [9, 0, 9],
  [9, 1, 8],
  [9, 20, 8],
  [3, 1, 2],
  [2, 1, 2],
  [1, 1, 1],
])("of %i permits, a busy consumer beside %i idle ones gets %i", async (limit, idleCount, expected) => {
  const permits = setUp(limit, ["a", ...Array.from({ length: idleCount }, (_, index) => `idle${index}`)]);
  await permits.ask("a", 20);
  expect(await permits.held()).toHaveLength(expected);
});

test("the reserved permit serves an idle consumer at once, and is reserved again afterwards", async () => {
  const permits = setUp(4, ["a", "b"]);
  await permits.ask("a", 20);
  await permits.ask("b", 1);
  expect(await permits.held()).toBe("aaab");
  permits.finishOne("b");
  expect(await permits.held()).toBe("aaa");
});

test("a freed permit goes to the consumer that holds the fewest, although another has waited longer", async () => {
  const permits = setUp(4, ["a", "b"]);
  await permits.ask("a", 20);
  await permits.ask("b", 20);
  permits.finishOne("a");
  expect(await permits.held()).toBe("aabb");
  permits.finishOne("a");
  expect(await permits.held()).toBe("aabb");
});

test("no permit stays reserved for a consumer that has stopped", async () => {
  const permits = setUp(4, ["a", "b"]);
  await permits.ask("a", 20);
  permits.leave("b");
  expect(await permits.held()).toBe("aaaa");
});
