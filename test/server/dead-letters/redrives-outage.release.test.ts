/** @module-tag kafka */
import { expect, test, vi } from "vitest";

import { WEIR_PRINCIPAL } from "#core/own-events.ts";
import { type Redrive, RedriveState } from "#gen/weir/admin/v1/dead_letter_pb.ts";

import { openDatabase } from "../../support/postgres/fixture.ts";
import { holdBack } from "../../support/postgres/hold-back.ts";
import { readTopic } from "../../support/topic.ts";
import { publishRejected, sql, usePoisonedBroker } from "../../support/server/poison.ts";

const LETTERS = 2_000;

const { suite, broker } = usePoisonedBroker();

async function count(from: string): Promise<number> {
  const [row] = await sql<{ count: number }>(suite.weir, `select count(*)::int as count from ${from}`);
  return row!.count;
}

test("a redrive resumes by itself after a broker crash, and every event is stored once", async () => {
  // The database rejects them for now.
  const mend = await publishRejected(suite.weir, LETTERS);
  const { deadLetters } = suite.clients;
  const seen = async (name: string): Promise<Redrive> => {
    const { redrive: found } = await deadLetters.getRedrive({ name });
    if (found === undefined) throw new Error("the response has no redrive");
    return found;
  };
  await vi.waitFor(async () => expect(await count("consumer.dead_letter")).toBe(LETTERS), {
    timeout: 90_000,
    interval: 200,
  });
  await mend();

  await using db = openDatabase(suite.weir.databaseUrl);
  await using holding = new AsyncDisposableStack();
  // The redrive must not finish before the crash, however late that comes.
  holding.use(
    await holdBack(db, "consumer.dead_letter", "update of replays", `new."offset" = ${LETTERS / 2}`),
  );
  const { redrive } = await deadLetters.startRedrive({ maxPerSecond: 400, dryRun: false });
  const { name } = redrive!;
  await expect
    .poll(async () => (await seen(name)).counts?.replayed ?? 0n, { interval: 20 })
    .toBeGreaterThan(0n);
  await broker().kill();
  await holding.disposeAsync();
  await expect.poll(async () => (await seen(name)).error, { timeout: 30_000, interval: 100 }).toMatch(/\w/);
  const stopped = await seen(name);
  expect(stopped.state).toBe(RedriveState.RUNNING);
  expect(stopped.counts!.replayed).toBeLessThan(BigInt(LETTERS));

  await broker().start();
  await expect
    .poll(async () => (await seen(name)).state, { timeout: 90_000, interval: 100 })
    .toBe(RedriveState.COMPLETED);
  expect(await seen(name)).toMatchObject({ error: "", counts: { replayed: BigInt(LETTERS) } });
  const stored = () => count(`events.event where principal is distinct from '${WEIR_PRINCIPAL}'`);
  await expect.poll(stored, { timeout: 60_000, interval: 100 }).toBe(LETTERS);
  expect(await count("consumer.dead_letter where replays = 1")).toBe(LETTERS);

  const again = (await readTopic(suite.weir.brokers, suite.weir.topic)).filter(({ headers }) =>
    headers.some(([header]) => header === "weir-replay-of"),
  );
  const first = [...new Set(again.map(({ value }) => Number(String(value))))];
  // In order, ignoring the records published twice (at most one chunk).
  expect(first).toEqual(Array.from({ length: LETTERS }, (_, n) => n));
  expect(again.length).toBeLessThanOrEqual(LETTERS + 1_000);
}, 300_000);
