import { randomUUID } from "node:crypto";
import * as fc from "fast-check";
import { beforeAll, expect, onTestFinished, test } from "vitest";

import { WEIR_PRINCIPAL } from "#core/own-events.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import { applyRetention } from "#postgres/deliveries/cleanup.ts";
import { listDueExpectations } from "#postgres/deliveries/expectations.ts";
import { listDeliveries } from "#postgres/deliveries/read.ts";
import { cancelDelivery, retryDelivery } from "#postgres/deliveries/repair.ts";
import { commitBatches } from "#postgres/persist/commit.ts";
import { lockHold, placeHold, releaseHold } from "#postgres/restores/hold.ts";
import { type LockedQueue, withQueue } from "#postgres/subscriptions/queue.ts";
import { getSubscription } from "#postgres/subscriptions/read.ts";
import { recordIngestHeartbeat } from "#postgres/subscriptions/silence.ts";
import {
  createSubscription,
  deleteSubscription,
  pauseSubscription,
  resumeSubscription,
} from "#postgres/subscriptions/store.ts";
import { detailOf } from "#runtime/finding.ts";

import { checkSubscriptions } from "../../server/status/subscriptions.ts";
import { checkExpectations } from "../../workers/expectations/check.ts";
import { WRITE_MARGIN_MS } from "../../workers/expectations/stored-until.ts";
import { type Clock } from "../support/deliveries/clock.ts";
import { openModelDatabase } from "../support/deliveries/model-database.ts";
import { sketchEvent } from "../support/postgres/fixture.ts";
import { SEED } from "../support/seed.ts";
import { type Entry, type Ledger, owed, storedUntil } from "./ledger.ts";

const RUNS = Number(process.env["WEIR_TEST_MODEL_RUNS"] ?? 6);
const [MINUTE, DAY] = [60_000, 86_400_000];
/** Time passes in whole minutes, and the deadlines lie between two. */
const [WITHIN_MS, EVERY_MS] = [4.5 * MINUTE, 6.5 * MINUTE];
const SUBJECTS = ["a", "b", "c"];

type Step =
  | {
      readonly do: "publish";
      readonly kind: Entry["kind"];
      readonly subject: string;
      readonly isStored: boolean;
    }
  | { readonly do: "store"; readonly subject: string }
  | { readonly do: "wait"; readonly minutes: number }
  | { readonly do: "dismiss" | "retry" | "pause" | "resume" | "hold" | "release" };

const subject = fc.constantFrom(...SUBJECTS);
const anyStep = fc.oneof(
  {
    weight: 8,
    arbitrary: fc.record({
      do: fc.constant("publish"),
      kind: fc.constantFrom("created", "created", "paid", "alert"),
      subject,
      isStored: fc.constantFrom(true, true, true, false),
    }),
  },
  { weight: 2, arbitrary: fc.record({ do: fc.constant("store"), subject }) },
  { weight: 3, arbitrary: fc.record({ do: fc.constant("wait"), minutes: fc.constantFrom(2, 5, 20) }) },
  {
    weight: 4,
    arbitrary: fc.record({
      do: fc.constantFrom("dismiss", "retry", "pause", "resume", "resume", "hold", "release", "release"),
    }),
  },
) as fc.Arbitrary<Step>;

const { signal } = new AbortController();
const restriction = { tenant: undefined };
let db: Database;
let clock: Clock;

beforeAll(async () => {
  const database = await openModelDatabase();
  ({ db, clock } = database);
  await clock.stop();
  return () => database[Symbol.asyncDispose]();
});

const release = () =>
  transaction(db, async (tx) => {
    const hold = await lockHold(tx);
    if (hold !== undefined) await releaseHold(tx, hold);
  });

/** Takes the steps a minute apart. After each, a worker checks, and Weir must report exactly what the ledger says is owed. */
async function run(history: readonly Step[]): Promise<ReturnType<typeof owed>> {
  const [id, store] = [randomUUID(), createEventStore(db)];
  const values = {
    description: "",
    filter: `source = "/${id}" type = created`,
    ordered: false,
    retry: { delaysMs: [], statuses: [] },
    delayMs: WITHIN_MS,
    expectEveryMs: EVERY_MS,
    destination: { kind: "follow-up", filter: `source = "/${id}" type = paid`, match: "subject" },
    secrets: null,
  } as const;
  const created = await createSubscription(db, { id, restriction }, values, 1_000);
  if (typeof created === "string") throw new Error(created);
  const { key } = created.subscription;
  const locked = (work: (queue: LockedQueue) => Promise<unknown>) => withQueue(db, key, work);
  const list = (isOverdue: boolean) =>
    listDeliveries(db, store, { owner: undefined, restriction, subscription: key, isOverdue, limit: 100 });
  const ledger: Ledger = {
    withinMs: WITHIN_MS,
    everyMs: EVERY_MS,
    watchedSince: clock.now(),
    events: [],
    isPaused: false,
    isHeld: false,
  };

  /** Each subject has a partition, which can fall behind the others. */
  async function storePartition(of: string): Promise<void> {
    const partition = SUBJECTS.indexOf(of);
    const records = ledger.events.filter((each) => each.subject === of);
    const unstored = records.filter(({ storedAt }) => storedAt === undefined);
    if (unstored.length === 0) return;
    const events = unstored.map((entry) =>
      sketchEvent({
        source: `/${id}`,
        id: entry.id,
        type: entry.kind === "paid" ? "paid" : "created",
        subject: of,
        time: new Date(entry.acceptedAt).toISOString(),
        acceptTime: entry.acceptedAt,
        ...(entry.kind === "alert" && { principal: WEIR_PRINCIPAL }),
        topic: id,
        partition,
        offset: BigInt(records.indexOf(entry)),
      }),
    );
    const claim = await takeOver(db, { group: "persist", topic: id, partition, owner: "a" });
    const batch = { events, deadLetters: [], skips: [], nextOffset: BigInt(records.length) };
    await commitBatches(db, store, [{ claim, batch }]);
    for (const entry of unstored) entry.storedAt = clock.now();
  }

  async function take(step: Step): Promise<unknown> {
    switch (step.do) {
      case "publish":
        ledger.events.push({
          id: `e${ledger.events.length}`,
          kind: step.kind,
          subject: step.subject,
          acceptedAt: clock.now(),
        });
        return step.isStored && storePartition(step.subject);
      case "store":
        return storePartition(step.subject);
      case "wait":
        return clock.advance(step.minutes * MINUTE);
      case "dismiss": {
        const oldest = (await list(true)).at(-1);
        if (oldest === undefined) return undefined;
        ledger.events.find((each) => each.id === oldest.eventId)!.isDismissed = true;
        return locked((queue) => cancelDelivery(queue, oldest.id));
      }
      case "retry":
        for (const delivery of await list(false))
          if (delivery.finishedAt === null) await locked((queue) => retryDelivery(queue, delivery.id));
        return undefined;
      case "pause":
      case "resume":
        if (ledger.isPaused && step.do === "resume") ledger.watchedSince = clock.now();
        ledger.isPaused = step.do === "pause";
        return locked(ledger.isPaused ? pauseSubscription : resumeSubscription);
      case "hold":
      case "release":
        ledger.isHeld = step.do === "hold";
        return ledger.isHeld ? transaction(db, placeHold) : release();
    }
  }

  try {
    for (const [index, step] of history.entries()) {
      await take(step);
      await clock.advance(MINUTE);
      if (step.do === "wait")
        await applyRetention(db, store, { expiryMs: 30 * DAY, deliveredMs: DAY, failedMs: DAY }, signal);
      const due = await listDueExpectations(db, WRITE_MARGIN_MS);
      await checkExpectations({ db, store }, due, storedUntil(ledger, clock.now()) - WRITE_MARGIN_MS, signal);

      const { overdue, isSilent } = owed(ledger, clock.now());
      const { findings } = await checkSubscriptions(db, signal);
      const has = (code: string) => findings.some((each) => each.code === `SUBSCRIPTION_${code}`);
      const view = (await getSubscription(db, { id, restriction }))!;
      const isActive = !ledger.isPaused && !ledger.isHeld;
      expect(
        {
          hasOverdue: has("OVERDUE"),
          count: isActive ? (view.overdue?.count ?? 0) : 0,
          listed: isActive ? (await list(true)).map(({ eventId }) => eventId).toSorted() : [],
          isSilent: has("SILENT"),
        },
        `after step ${index + 1} (${step.do})`,
      ).toEqual({
        hasOverdue: overdue.length > 0,
        count: overdue.length,
        listed: overdue.toSorted(),
        isSilent,
      });
      const newest = ledger.events.find((each) => each.id === overdue.at(-1));
      const { newestAt = 0 } = findings.find(({ code }) => code === "SUBSCRIPTION_OVERDUE") ?? {};
      expect(Math.ceil(newestAt)).toBeGreaterThanOrEqual(newest ? newest.acceptedAt + WITHIN_MS : 0);
    }
    return owed(ledger, clock.now());
  } finally {
    await release();
    await locked(deleteSubscription);
  }
}

const publish = (kind: Entry["kind"], subject: string, isStored = true): Step => ({
  do: "publish",
  kind,
  subject,
  isStored,
});
const wait = (minutes: number): Step => ({ do: "wait", minutes });

test.each<[string, Step[], string[], boolean]>([
  ["a missing follow-up and a silence are both reported", [publish("created", "a"), wait(10)], ["e0"], true],
  [
    "a late follow-up and a new event clear them",
    [publish("created", "a"), wait(10), publish("paid", "a"), publish("created", "b")],
    [],
    false,
  ],
  [
    "events that wait in the log raise no alarm",
    [publish("created", "a"), publish("paid", "a", false), publish("created", "b", false), wait(10)],
    [],
    false,
  ],
  [
    "Weir's own events neither need a follow-up nor end a silence",
    [wait(10), publish("alert", "a"), wait(4)],
    [],
    true,
  ],
  [
    "a retry does not bring the deadline forward",
    [publish("created", "a"), { do: "retry" }, wait(1)],
    [],
    false,
  ],
  ["the end of a pause starts the interval again", [{ do: "pause" }, wait(20), { do: "resume" }], [], false],
  ["nothing is reported during a hold", [publish("created", "a"), wait(10), { do: "hold" }], [], false],
  [
    "an overdue delivery never expires",
    [publish("created", "a"), wait(10), wait(60 * 24 * 40)],
    ["e0"],
    true,
  ],
])("%s", async (_, history, overdue, isSilent) => {
  expect(await run(history)).toEqual({ overdue, isSilent });
});

test("a silence is blamed on Weir's outage only while the outage can explain it", async () => {
  const values = {
    description: "",
    filter: "",
    ordered: false,
    retry: { delaysMs: [], statuses: [] },
    expectEveryMs: 210_000,
    delayMs: WITHIN_MS,
    destination: { kind: "follow-up", filter: "", match: "subject" },
    secrets: null,
  } as const;
  const created = await createSubscription(db, { id: "heartbeats", restriction }, values, 1_000);
  if (typeof created === "string") throw new Error(created);
  onTestFinished(async () => void (await withQueue(db, created.subscription.key, deleteSubscription)));
  async function findingsAfter(heartbeats: number, secondsApart: number) {
    for (let beat = 0; beat < heartbeats; beat++) {
      await clock.advance(secondsApart * 1_000);
      await recordIngestHeartbeat(db);
    }
    const due = await listDueExpectations(db, 0);
    await checkExpectations({ db, store: createEventStore(db) }, due, clock.now(), signal);
    return (await checkSubscriptions(db, signal)).findings;
  }

  expect(await findingsAfter(12, 15)).toEqual([]);
  const [afterOutage] = await findingsAfter(1, 60);
  expect(detailOf(afterOutage!)).toContain("Weir itself was unavailable");
  expect(detailOf(afterOutage!)).not.toContain("producer");
  const [anIntervalLater] = await findingsAfter(15, 15);
  expect(detailOf(anIntervalLater!)).toContain("Check its producer");
  expect(anIntervalLater!.level).toBeGreaterThan(afterOutage!.level!);
  // The silence is older than this second outage.
  expect(await findingsAfter(1, 60)).toMatchObject([
    { message: anIntervalLater!.message, remedy: anIntervalLater!.remedy },
  ]);
});

test(
  "in random histories, Weir reports exactly what is owed",
  { tags: "slow", timeout: 120_000 + RUNS * 10_000 },
  () =>
    fc.assert(
      fc.property(
        fc.array(anyStep, { minLength: 25, maxLength: 25 }),
        async (history) => void (await run(history)),
      ),
      { seed: SEED, numRuns: RUNS, endOnFailure: true },
    ),
);
