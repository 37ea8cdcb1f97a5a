import { expect, test } from "vitest";

import { createSharedSemaphore, type SharedSemaphore } from "./shares.ts";

const { signal } = new AbortController();

/** Takes permits until one is refused. */
async function takeAll(semaphore: SharedSemaphore, tenant?: string): Promise<Disposable[]> {
  const permit = await semaphore.shareOf(tenant).acquire(signal);
  return permit === undefined ? [] : [permit, ...(await takeAll(semaphore, tenant))];
}

test.each([
  [8, false, [4, 2, 0, 2]],
  [3, false, [2, 0, 0, 1]],
  [1, false, [1, 0, 0, 0]],
  [8, true, [4, 4, 0, 0]],
])(
  "of %i permits (only tenants: %s), three tenants and then the operator get %j",
  async (concurrency, tenantsOnly, expected) => {
    const semaphore = createSharedSemaphore({ concurrency, queue: 0, waitMs: 0 }, tenantsOnly);
    // The second round finds everything released, including what a refused call had already taken.
    for (const _ of [1, 2]) {
      const permits: Disposable[][] = [];
      for (const tenant of ["a", "b", "c", undefined]) permits.push(await takeAll(semaphore, tenant));
      expect(permits.map(({ length }) => length)).toEqual(expected);
      for (const permit of permits.flat()) permit[Symbol.dispose]();
    }
  },
);

test("a tenant that waits fills no queue but its own, and an aborted wait holds nothing", async () => {
  const semaphore = createSharedSemaphore({ concurrency: 2, queue: 1, waitMs: 60_000 }, false);
  const first = await semaphore.shareOf("a").acquire(signal);
  using _ = await semaphore.shareOf(undefined).acquire(signal);
  const impatient = new AbortController();
  const aborted = semaphore.shareOf("a").acquire(impatient.signal);
  expect(await semaphore.shareOf("a").acquire(signal)).toBeUndefined();
  const ofOperator = semaphore.shareOf(undefined).acquire(signal);
  expect(semaphore.waiting).toBe(2);

  impatient.abort(new Error("gone"));
  await expect(aborted).rejects.toThrow("gone");
  first![Symbol.dispose]();
  (await ofOperator)![Symbol.dispose]();
  expect(await semaphore.shareOf("a").acquire(signal)).toBeDefined();
});
