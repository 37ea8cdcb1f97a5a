/** @module-tag kafka */
import { expect, test, vi } from "vitest";

import { WEIR_PRINCIPAL } from "#core/own-events.ts";
import { ReplayOutcome } from "#gen/weir/admin/v1/dead_letter_pb.ts";

import { openDatabase } from "../../support/postgres/fixture.ts";
import { holdBack } from "../../support/postgres/hold-back.ts";
import { readTopic } from "../../support/topic.ts";
import { publish, publishRejected, sql, usePoisonedBroker } from "../../support/server/poison.ts";

const LETTERS = 150;

const { suite, broker } = usePoisonedBroker();

async function replayed(): Promise<number> {
  const [row] = await sql<{ count: number }>(
    suite.weir,
    "select count(*)::int as count from consumer.dead_letter where replays > 0",
  );
  return row!.count;
}

test("a replay interrupted by a broker crash reports where it stopped, and a second call continues from there", async () => {
  // All events have one key, so they stay in order. The database rejects them for now.
  const mend = await publishRejected(suite.weir, LETTERS);
  await suite.untilListed(LETTERS);
  await mend();

  const replay = () => suite.clients.deadLetters.replayDeadLetters({ dryRun: false }, { timeoutMs: 120_000 });
  await using db = openDatabase(suite.weir.databaseUrl);
  await using holding = new AsyncDisposableStack();
  // The replay must not finish before the crash, however late that comes.
  holding.use(
    await holdBack(db, "consumer.dead_letter", "update of replays", `new."offset" = ${LETTERS - 10}`),
  );
  const running = replay();
  await expect.poll(replayed, { interval: 5 }).toBeGreaterThan(10);
  await broker().kill();
  await holding.disposeAsync();
  const first = await running;
  expect(first.published).toBeGreaterThan(10);
  expect(first.published).toBeLessThan(LETTERS);
  expect(first.stoppedAt).toBe(first.plan[first.published]!.name);
  expect(["PRODUCER_UNAVAILABLE", "PUBLISH_OUTCOME_UNKNOWN"]).toContain(first.stopReason);
  expect(first.nextPageToken).toBe("");
  const outcomes = first.plan.map(({ outcome }) => outcome);
  expect(outcomes.slice(0, first.published)).toEqual(Array(first.published).fill(ReplayOutcome.PUBLISHED));
  expect([ReplayOutcome.REFUSED, ReplayOutcome.UNKNOWN]).toContain(outcomes[first.published]);
  expect(first.plan[first.published]!.why).toMatch(/\w/);
  expect(outcomes.slice(first.published + 1)).toEqual(
    Array(LETTERS - first.published - 1).fill(ReplayOutcome.NOT_REACHED),
  );
  expect(await replayed()).toBe(first.published);

  await broker().start();
  // A producer that has not reconnected yet would stop the replay at its first record.
  await expect
    .poll(async () => (await fetch(`${suite.weir.baseUrl}/readyz`)).json(), { timeout: 60_000 })
    .toMatchObject({ status: "ready" });
  const second = await vi.waitFor(replay, { timeout: 40_000, interval: 500 });
  expect(second).toMatchObject({ published: LETTERS - first.published, stoppedAt: "" });
  expect(second.plan[0]!.name).toBe(first.stoppedAt);
  await vi.waitFor(
    async () => {
      const [row] = await sql<{ count: number }>(
        suite.weir,
        `select count(*)::int as count from events.event where principal is distinct from '${WEIR_PRINCIPAL}'`,
      );
      expect(row!.count).toBe(LETTERS);
    },
    { timeout: 40_000, interval: 100 },
  );

  // Every record was republished in order. One with an unknown outcome may appear twice.
  const again = (await readTopic(suite.weir.brokers, suite.weir.topic)).filter(({ headers }) =>
    headers.some(([name]) => name === "weir-replay-of"),
  );
  const ids = again.map(({ value }) => Number(String(value)));
  expect([...new Set(ids)]).toEqual(Array.from({ length: LETTERS }, (_, n) => n));
  expect(ids.length).toBeLessThanOrEqual(LETTERS + 1);
  const { auditEntries } = await suite.clients.audit.listAuditEntries({});
  const results = auditEntries.map(({ result }) => result);
  expect(results.at(0)).toBe("OK");
  expect(results.at(-1)).toBe(first.stopReason);
  expect(auditEntries.at(-1)!.detail).toMatchObject({
    outcome: { published: first.published, stoppedAt: first.stoppedAt },
  });
}, 300_000);

test("a call interrupted by a server crash stays STARTED in the audit trail", async () => {
  await publish(suite.weir, [{ value: Buffer.from("no event") }]);
  await suite.untilListed(LETTERS + 1);
  const { deadLetters } = suite.clients;
  // The broker stops responding, which keeps the call in progress.
  broker().proxy.mode = "stall";
  const cut = deadLetters.replayDeadLetters({ dryRun: false }).then(
    () => "answered",
    () => "cut off",
  );
  const entries = (): Promise<readonly { result: string }[]> =>
    sql(suite.weir, "select result from admin.audit_entry order by id desc limit 1");
  await expect.poll(entries, { interval: 10 }).toEqual([{ result: "STARTED" }]);
  process.kill(suite.weir.server.pid, "SIGKILL");
  expect(await cut).toBe("cut off");
  await suite.weir.server.exited;
  expect(await entries()).toEqual([{ result: "STARTED" }]);
}, 60_000);
