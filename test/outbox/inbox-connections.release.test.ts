import { setTimeout as sleep } from "node:timers/promises";
import { type Kysely } from "kysely";
import { afterAll, beforeAll, test } from "vitest";

import { type Application, createApplication } from "../support/outbox/application.ts";
import { connectLibrary, type InboxLibrary } from "../support/outbox/inbox-libraries.ts";

// How the inbox's connection limit adapts to a pool whose size it cannot read.

let shop: Application;
beforeAll(async () => {
  shop = await createApplication();
  await shop.owner.query(`grant execute on function weir.mark_handled to ${shop.appRole}`);
});
afterAll(() => shop[Symbol.asyncDispose]());

/** Keeps `concurrency` calls going, whose handlers also query the main client. */
function startCalls(library: InboxLibrary, concurrency: number) {
  const inbox = library.createInbox("billing");
  const counts = { running: 0, committed: 0, rolledBack: 0 };
  const stop = new AbortController();
  async function callOnce(): Promise<void> {
    const events = [{ source: "/shop", id: crypto.randomUUID(), extensions: {} }];
    const call = {
      events,
      options: {},
      signal: new AbortController().signal,
      maxLeaseMs: 300_000,
      concurrency,
    };
    let wasCalled = false;
    const running = inbox.run(call, async () => {
      wasCalled = true;
      counts.running++;
      await sleep(500);
      await library.query(library.client, "select 1");
      counts.running--;
    });
    await running.then(
      () => counts.committed++,
      () => (counts.rolledBack += Number(wasCalled)),
    );
  }
  const loops = Array.from({ length: concurrency }, async () => {
    while (!stop.signal.aborted) await callOnce();
  });
  return {
    counts,
    async [Symbol.asyncDispose]() {
      stop.abort();
      await Promise.all(loops);
      await library.close();
    },
  };
}

test.concurrent("a deadlock in which no transaction waits for a connection clears, and does not return", async ({
  expect,
}) => {
  await using calls = startCalls(await connectLibrary("Kysely on pg", shop.appUrl, { max: 3 }), 3);
  // These take longer than the inbox waits before it tries to raise its limit.
  await expect.poll(() => calls.counts.committed, { timeout: 100_000 }).toBeGreaterThan(80);
  expect(calls.counts.rolledBack).toBe(1);
}, 120_000);

test.concurrent("the limit recovers when the application gives its connections back", async ({ expect }) => {
  const library = await connectLibrary("Kysely on pg", shop.appUrl);
  const db = library.client as Kysely<unknown>;
  const taken = await Promise.all(Array.from({ length: 7 }, () => db.startTransaction().execute()));
  await using calls = startCalls(library, 9);
  await expect.poll(() => calls.counts.committed).toBeGreaterThan(4);
  for (const tx of taken) await tx.rollback().execute();
  await expect.poll(() => calls.counts.running, { timeout: 90_000 }).toBe(9);
}, 120_000);

test.concurrent("an explicit concurrency raises the limit", async ({ expect }) => {
  await using calls = startCalls(await connectLibrary("Kysely on pg", shop.appUrl, { max: 15 }), 14);
  await expect.poll(() => calls.counts.running).toBe(14);
});
