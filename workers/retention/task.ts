import { isDeepStrictEqual } from "node:util";

import { KEEP_FOREVER, type ReadRetention, type RetentionRule, shortAge } from "#core/retention/rule.ts";
import { type Age, subtractAge } from "#core/store/age.ts";
import { type ExpiredPeriod, type Task } from "#core/store/maintenance.ts";
import { periodOfSize, periodSize } from "#core/store/periods.ts";
import { type EventReader } from "#core/store/store.ts";
import { DAY_MS } from "#core/time-units.ts";
import { deleteDuplicates } from "#postgres/accounting/retention.ts";
import { databaseTime } from "#postgres/db/clock.ts";
import { type LogStarts } from "#postgres/log/positions.ts";
import { recordExpiredTime, takeBackExpiredTime } from "#postgres/retention/expired-times.ts";
import { pruneKeptEvents } from "#postgres/retention/kept-events.ts";
import { type Logger } from "#runtime/log.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { expireEvents, expireShortEvents, type Expiry } from "./expire.ts";
import { mustWait } from "./late-events.ts";

// lib/core/retention/expiry.ts follows one day of events through all layers.

/** How long events are kept. */
export interface Retention {
  readonly readRule: ReadRetention;
  /** How long an event stays after it was received, even if it has expired, in milliseconds. */
  readonly graceMs: number;
  /** Returns the retention of the events topic, in milliseconds or Infinity. Duplicates are kept at least that long. */
  readonly logMs: () => Promise<number>;
  /** Returns where the events topic starts. */
  readonly logStarts: () => Promise<LogStarts>;
}

/** Options for {@link retentionTask}. */
export interface RetentionOptions extends Pick<Expiry, "db" | "store"> {
  readonly events: Expiry["events"] & Pick<EventReader, "page">;
  readonly telemetry: Telemetry;
  readonly log: Logger;
  /** If omitted, events are kept forever. */
  readonly retention?: Retention | undefined;
}

const CHECK_MS = 600_000;
/**
 * Kafka can keep a record this long past its retention: it deletes whole segments, and a segment spans up to seven
 * days.
 */
const SEGMENT_MS = 8 * DAY_MS;
/** Under any retention below four months, every event has expired after this long without a new one. */
const MAX_QUIET_MS = 150 * DAY_MS;

/** One of the two retention periods of a rule. */
interface Step {
  readonly name: "long" | "short";
  readonly age: Age;
  /** Removes what has expired. `time` is the time from which `age` was counted back. */
  readonly expire: (expiry: Expiry, time: Date) => Promise<void>;
}

/** Removes expired events at startup, and then whenever another UTC day has expired or the rule has changed. */
export function retentionTask({ db, store, events, telemetry, log, retention }: RetentionOptions): Task {
  /** For each kind of work, the UTC day and the rule of its last run that left nothing to do. */
  const done = new Map<Step["name"] | "release", { readonly day: number; readonly rule: RetentionRule }>();

  /** A retention of under four months is a promise to delete, so it must hold while no events arrive. */
  async function timeToCountFrom(clock: Date, age: Age): Promise<Date> {
    const newest = await store.retentionTime(clock);
    const isQuiet = periodSize(age) !== "month" && clock.getTime() - newest.getTime() < MAX_QUIET_MS;
    if (!isQuiet) return newest;
    return new Date(Math.min(clock.getTime(), Number((await databaseTime(db.pool)) / 1_000n)));
  }

  function* stepsOf({ age, drop, short }: RetentionRule, { logMs }: Retention): Generator<Step> {
    if (age !== undefined)
      yield {
        name: "long",
        age,
        async expire(expiry, time) {
          const cutoff = expiry.cutoff.getTime();
          const loggedSince = Math.max(0, time.getTime() - (await logMs()) - SEGMENT_MS);
          const deleted = await deleteDuplicates(db, new Date(Math.min(cutoff, loggedSince)), expiry.signal);
          telemetry.count("weir.store.retention.duplicates", {}, deleted);
          await recordExpiredTime(db.pool, periodOfSize(cutoff, periodSize(age)).from, false);
          await expireEvents(expiry, drop);
        },
      };
    if (short !== undefined)
      yield {
        name: "short",
        age: shortAge(short.days),
        expire: (expiry, time) => expireShortEvents(expiry, short, time),
      };
  }

  async function runStep(
    { name, age, expire }: Step,
    { rule, graceMs, logStarts }: Retention & { readonly rule: RetentionRule },
    clock: Date,
    signal: AbortSignal,
  ): Promise<void> {
    const time = await timeToCountFrom(clock, age);
    const run = { day: dayOf(time), rule };
    if (isDeepStrictEqual(done.get(name), run)) return;
    if (clock.getTime() - time.getTime() > 30 * DAY_MS) {
      log.warn(
        "This worker's clock is ahead of PostgreSQL's clock or of the newest event, so retention uses the earlier time",
        { clock, time },
      );
    }
    const cutoff = subtractAge(time, age);
    const times = { now: clock.getTime(), ageMs: time.getTime() - cutoff.getTime(), graceMs };
    let hasWaited = false;
    const wait = async (period: ExpiredPeriod): Promise<boolean> => {
      const isWaiting = await mustWait(events, period, times);
      if (isWaiting) hasWaited = true;
      return isWaiting;
    };
    await expire({ db, store, events, cutoff, mustWait: wait, log: await logStarts(), signal }, time);
    if (!hasWaited) done.set(name, run);
  }

  return {
    name: "retention",
    everyMs: CHECK_MS,
    async run(clock, signal) {
      const rule = (await retention?.readRule()) ?? KEEP_FOREVER;
      await takeBackExpiredTime(db, clock);
      if (retention === undefined || (rule.age === undefined && rule.short === undefined)) {
        // An earlier setting may have left kept events behind.
        const run = { day: dayOf(clock), rule };
        if (!isDeepStrictEqual(done.get("release"), run)) await pruneKeptEvents(db, signal);
        done.set("release", run);
        return;
      }
      // A month that cannot be removed must not keep the short retention from freeing space.
      const failures: unknown[] = [];
      for (const step of stepsOf(rule, retention))
        await runStep(step, { ...retention, rule }, clock, signal).catch((error: unknown) =>
          failures.push(error),
        );
      if (failures.length > 0) throw failures[0];
    },
  };
}

function dayOf(time: Date): number {
  return periodOfSize(time.getTime(), "day").from;
}
