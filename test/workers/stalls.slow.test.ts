/** @module-tag kafka */
import pg from "pg";
import { test } from "vitest";

import { type WorkerFixture, eventRecords, openWorkerFixture } from "../support/workers/fixture.ts";

// Stalls are reported after about ten seconds, before the 30 s statement timeout of these tests.
const soon = { timeout: 25_000, interval: 100 };

/** Holds a statement's locks until disposed. */
async function holding(fixture: WorkerFixture, statement: string): Promise<AsyncDisposable> {
  const client = new pg.Client({ connectionString: fixture.databaseUrl });
  await client.connect();
  await client.query("begin");
  await client.query(statement);
  return { [Symbol.asyncDispose]: () => client.end() };
}

test.concurrent.for([
  ["the events table", "lock table events.event", "records from offset 3 on have been waiting to be stored"],
  [
    "the checkpoint row",
    "select from consumer.checkpoint for update",
    "records from offset 3 on have been waiting to be stored",
  ],
] as const)(
  "reports that a batch is waiting for a lock on %s, and since when",
  async ([, statement, text], { expect }) => {
    await using fixture = await openWorkerFixture();
    await using worker = fixture.work({ statementTimeoutMs: 30_000 });
    await fixture.publish(...eventRecords(fixture, 3));
    await expect.poll(() => fixture.checkpoint(0), soon).toBe(3n);
    const began = Date.now();
    {
      await using _lock = await holding(fixture, statement);
      await fixture.publish(...eventRecords(fixture, 1));
      await expect.poll(() => worker.role.unhealthyReason, soon).toContain(text);
      const since = Date.parse(/ since (\S+Z)/.exec(worker.role.unhealthyReason!)![1]!);
      expect(since).toBeGreaterThanOrEqual(began);
      expect(worker.persist.inFlight).toMatchObject([{ since }]);
      await expect.poll(() => stallWarnings(worker.log.lines), soon).toHaveLength(1);
    }
    await expect.poll(() => fixture.checkpoint(0), soon).toBe(4n);
    await expect.poll(() => worker.role.unhealthyReason, soon).toBeUndefined();
    expect(stallWarnings(worker.log.lines)).toHaveLength(1);
  },
);

test.concurrent("reports that a takeover is blocked", async ({ expect }) => {
  await using fixture = await openWorkerFixture();
  {
    await using _worker = fixture.work();
    await fixture.publish(...eventRecords(fixture, 3));
    await expect.poll(() => fixture.checkpoint(0), soon).toBe(3n);
  }
  await using stack = new AsyncDisposableStack();
  const lock = await holding(fixture, "select from consumer.checkpoint for update");
  const worker = stack.use(fixture.work({ statementTimeoutMs: 30_000 }));
  stack.use(lock); // Released before the worker stops.
  await expect.poll(() => worker.role.unhealthyReason, soon).toContain("has been waiting to be taken over");
}, 60_000);

test.concurrent("reports that another producer's open transaction is blocking a partition", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  await using worker = fixture.work();
  await fixture.publish(...eventRecords(fixture, 2));
  await expect.poll(() => fixture.checkpoint(0), soon).toBe(2n);
  const open = await fixture.broker.openTransaction(fixture.events, "no event");
  await fixture.publish(...eventRecords(fixture, 3));
  await expect
    .poll(() => worker.role.unhealthyReason, soon)
    .toMatch(/records from offset 2 on have been waiting since \S+Z for the end of an open transaction/);
  await expect.poll(() => stallWarnings(worker.log.lines), soon).toHaveLength(1);
  await open.commit();
  await expect.poll(() => fixture.checkpoint(0), soon).toBe(7n);
  await expect.poll(() => worker.role.unhealthyReason, soon).toBeUndefined();
}, 60_000);

function stallWarnings(lines: readonly (readonly [string, string, unknown])[]): readonly unknown[] {
  return lines.filter(
    ([level, message]) => level === "warn" && message === "Records are waiting to be stored",
  );
}
