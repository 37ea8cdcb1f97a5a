import assert from "node:assert/strict";
import * as fc from "fast-check";
import { beforeAll, describe, expect, test } from "vitest";

import { type ProblemNotice } from "#core/alerts/event.ts";
import { CONDITIONS } from "#core/subscriptions/condition.ts";
import { orm } from "#postgres/db/orm.ts";
import { type Database } from "#postgres/db/pool.ts";
import { notices } from "#postgres/schema/tables/deliveries.ts";
import { getSubscription } from "#postgres/subscriptions/read.ts";

import { createAlertWatch } from "../../../server/alerts/watch.ts";
import { checkSubscriptions } from "../../../server/status/subscriptions.ts";
import { SEED } from "../../support/seed.ts";
import { type Clock } from "../../support/deliveries/clock.ts";
import { openModelDatabase } from "../../support/deliveries/model-database.ts";
import { anyHistory, anySettings, publish, type Settings, type Step, wait, work } from "./history.ts";
import { type Simulation, startSimulation } from "./simulation.ts";

const RUNS = Number(process.env["WEIR_TEST_MODEL_RUNS"] ?? 5);
/** Shrinking a failure takes hundreds of runs. After this time, the shortest history so far is reported. */
const TIME_LIMIT_MS = 120_000 + RUNS * 5_000;
/** The codes of conditions and findings that say that deliveries are late. */
const CLAIMS_LATENESS = /^(SUBSCRIPTION_)?(LATE|FALLING_BEHIND|KEY_BLOCKED)$/;

const { signal } = new AbortController();
let db: Database;
let clock: Clock;

beforeAll(async () => {
  const database = await openModelDatabase();
  ({ db, clock } = database);
  return () => database[Symbol.asyncDispose]();
});

const needsAttention = (status: string) => status === "warning" || status === "problem";

/** Compares what Weir says with the ledger, and returns Weir's count of late deliveries. */
async function compare({ id, ledger }: Simulation, when: string): Promise<number> {
  const { certainly, possibly } = ledger.late;
  const { condition, lateness } = (await getSubscription(db, { id, restriction: { tenant: undefined } }))!;
  const late = lateness?.count ?? 0;
  const { findings } = await checkSubscriptions(db, signal);
  const codes = [condition, ...findings.map(({ code }) => code)];
  const facts = `${when}, [${certainly.join()}] must be late and [${possibly.join()}] may be. Weir counts ${late}, and says ${codes.join()}.`;

  if (certainly.length > 0)
    assert(
      needsAttention(CONDITIONS[condition].severity) && findings.some(({ status }) => needsAttention(status)),
      `A finding is missing. ${facts}`,
    );
  if (possibly.length === 0)
    assert(!codes.some((code) => CLAIMS_LATENESS.test(code)), `False alarm. ${facts}`);
  assert(certainly.length <= late && late <= possibly.length, `The count is wrong. ${facts}`);
  return late;
}

/** Compares after every step, and returns the last count. */
async function run(settings: Settings, history: readonly Step[]): Promise<number> {
  await using simulation = await startSimulation(db, clock, settings);
  let late = 0;
  for (const [index, step] of history.entries()) {
    await simulation.take(step);
    late = await compare(simulation, `After step ${index + 1} (${step.do})`);
  }
  return late;
}

describe("Weir agrees with the ledger about late deliveries", () => {
  const kinds = (["pull", "push"] as const).flatMap((kind) =>
    [false, true].map((ordered) => ({ kind, ordered })),
  );

  test.each(kinds)(
    `in random histories of a $kind subscription (ordered: $ordered), with the seed ${SEED}`,
    { timeout: TIME_LIMIT_MS + 30_000 },
    async (each) => {
      const settings = anySettings(each.kind, each.ordered);
      await fc.assert(
        fc.property(settings, anyHistory, async (chosen, history) => void (await run(chosen, history))),
        {
          seed: SEED * kinds.length + kinds.indexOf(each),
          numRuns: RUNS,
          noDefaultPlugins: true,
          plugins: [
            fc.unbiased(),
            fc.interruptAfterTimeLimit(TIME_LIMIT_MS, { failOnInterrupt: true }),
            fc.defaultReporter({ includeErrorInReport: true }),
          ],
        },
      );
    },
  );

  const THREE = publish(0, "succeeds", "succeeds", "succeeds");
  const PAUSE: Step[] = [{ do: "pause" }, wait(40), { do: "resume" }];
  const SLOW_PROGRESS = [wait(8), work(1), wait(8)];

  // oxfmt-ignore
  test.each<[string, Partial<Settings>, Step[], late: number]>([
    ["every handler hangs", {}, [publish(0, "hangs", "hangs"), work(), wait(14), wait(1)], 2],
    ["a consumer keeps backing off", {}, [publish(0, "backs off"), work(), wait(14), work(), wait(1)], 1],
    ["a webhook fails for one event", { kind: "push" }, [publish(0, "fails"), work(), wait(15), work(), THREE], 1],
    ["a pause's backlog makes progress, and then stops", {}, [THREE, ...PAUSE, ...SLOW_PROGRESS, wait(8)], 2],
    ["one of a pause's backlog fails", {}, [publish(0, "fails"), THREE, ...PAUSE, work(1), ...SLOW_PROGRESS], 1],
    ["one of a pause's backlog hangs while new events succeed", {}, [publish(0, "hangs"), ...PAUSE, work(), THREE, ...SLOW_PROGRESS, work()], 1],
    ["it hangs again after a restart of the consumer", {}, [publish(0, "hangs"), ...PAUSE, work(), wait(8), { do: "stop", process: 0 }, THREE, work(), wait(8)], 1],
    ["one key of a pause's backlog takes longer than newer events", { ordered: true }, [THREE, THREE, publish(1, "succeeds"), ...PAUSE, work(2), publish(1, "succeeds"), wait(8), work(2), ...SLOW_PROGRESS], 0],
    ["a recovery makes progress", {}, [publish(0, "rejects", "rejects"), work(), wait(40), { do: "fix" }, { do: "recover" }, ...SLOW_PROGRESS], 0],
    ["a key goes on after a postponement", { ordered: true }, [publish(0, "postpones once", "succeeds"), work(), wait(20), work(1)], 0],
  ])("when %s", async (_, settings, history, late) => {
    expect(await run({ kind: "pull", ordered: false, ...settings }, history)).toBe(late);
  });
});

test("a handler that fails for one event in five causes one alert, until those events are done", async () => {
  await using simulation = await startSimulation(db, clock, { kind: "pull", ordered: false });
  const watch = createAlertWatch(db, async () => ({
    findings: new Map([["subscriptions", (await checkSubscriptions(db, signal)).findings]]),
    complete: new Set(["subscriptions"]),
  }));
  async function passMinute(...steps: Step[]): Promise<void> {
    for (const step of [wait(1), ...steps, work()]) await simulation.take(step);
    await watch.step(signal);
  }
  async function alerts(): Promise<ProblemNotice[]> {
    const rows = await orm(db.pool).select().from(notices).orderBy(notices.id);
    return rows.filter(({ kind }) => kind === "problem").map(({ body }) => JSON.parse(body) as ProblemNotice);
  }

  const traffic = Array.from({ length: 26 }, (_, minute) =>
    publish(0, minute % 5 === 0 ? "fails" : "succeeds"),
  );
  // The first event is late after 15 minutes, and a finding is announced once it has lasted for one more.
  for (const step of traffic.slice(0, 17)) await passMinute(step);
  expect(await alerts()).toMatchObject([{ kind: "opened" }]);

  for (const step of traffic.slice(17)) await passMinute(step);
  // For some minutes the last attempt is a failure, and then for some it is a success.
  for (let minute = 0; minute < 3; minute++) await passMinute();
  for (let minute = 0; minute < 3; minute++) await passMinute(publish(0, "succeeds"));
  expect(await alerts()).toMatchObject([{ kind: "opened" }]);

  await passMinute({ do: "fix" }, { do: "resume" });
  await passMinute();
  expect(await alerts()).toMatchObject([{ kind: "opened" }, { kind: "resolved" }]);
});
