import { isDeepStrictEqual } from "node:util";

import { KEEP_FOREVER, type ReadRetention, type RetentionRule } from "#core/retention/rule.ts";
import { type Age, subtractAge } from "#core/store/age.ts";
import { type Task } from "#core/store/maintenance.ts";
import { periodOfSize, periodSize, type TimeSpan } from "#core/store/periods.ts";
import { type EventReader } from "#core/store/store.ts";
import { deleteDuplicates } from "#postgres/accounting/retention.ts";
import { databaseTime } from "#postgres/db/clock.ts";
import { type LogStarts } from "#postgres/log/positions.ts";
import { recordExpiredTime } from "#postgres/retention/expired-times.ts";
import { pruneKeptEvents } from "#postgres/retention/kept-events.ts";
import { type Logger } from "#runtime/log.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { expireEvents, type Expiry } from "./expire.ts";
import { mustWait } from "./late-events.ts";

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

const DAY_MS = 86_400_000;
const CHECK_MS = 600_000;
/**
 * Kafka can keep a record this long past its retention: it deletes whole segments, and a segment spans up to seven
 * days.
 */
const SEGMENT_MS = 8 * DAY_MS;
/** Under any retention below four months, every event has expired after this long without a new one. */
const MAX_QUIET_MS = 150 * DAY_MS;

/** Removes expired events at startup, and then whenever another UTC day has expired or the rule has changed. */
export function retentionTask({ db, store, events, telemetry, log, retention }: RetentionOptions): Task {
  /** The UTC day and the rule of the last run that left nothing to do. */
  let done: { readonly day: number; readonly rule: RetentionRule } | undefined;
  const isDone = (time: Date, rule: RetentionRule): boolean =>
    isDeepStrictEqual(done, { day: dayOf(time), rule });

  /** A retention of under four months is a promise to delete, so it must hold while no events arrive. */
  async function timeToCountFrom(clock: Date, age: Age): Promise<Date> {
    const newest = await store.retentionTime(clock);
    const isQuiet = periodSize(age) !== "month" && clock.getTime() - newest.getTime() < MAX_QUIET_MS;
    if (!isQuiet) return newest;
    return new Date(Math.min(clock.getTime(), Number((await databaseTime(db.pool)) / 1_000n)));
  }

  return {
    name: "retention",
    everyMs: CHECK_MS,
    async run(clock, signal) {
      const rule = (await retention?.readRule()) ?? KEEP_FOREVER;
      const { age, drop } = rule;
      if (retention === undefined || age === undefined) {
        // An earlier setting may have left kept events behind.
        if (!isDone(clock, rule)) await pruneKeptEvents(db, signal);
        done = { day: dayOf(clock), rule };
        return;
      }
      const time = await timeToCountFrom(clock, age);
      if (isDone(time, rule)) return;
      if (clock.getTime() - time.getTime() > 30 * DAY_MS) {
        log.warn(
          "This worker's clock is ahead of PostgreSQL's clock or of the newest event, so retention uses the earlier time",
          { clock, time },
        );
      }
      const cutoff = subtractAge(time, age);
      const loggedSince = Math.max(0, time.getTime() - (await retention.logMs()) - SEGMENT_MS);
      const deleted = await deleteDuplicates(db, new Date(Math.min(cutoff.getTime(), loggedSince)), signal);
      telemetry.count("weir.store.retention.duplicates", {}, deleted);
      const times = {
        now: clock.getTime(),
        ageMs: time.getTime() - cutoff.getTime(),
        graceMs: retention.graceMs,
      };
      let hasWaited = false;
      const wait = async (period: TimeSpan): Promise<boolean> => {
        const isWaiting = await mustWait(events, period, times);
        if (isWaiting) hasWaited = true;
        return isWaiting;
      };
      const starts = await retention.logStarts();
      await recordExpiredTime(db.pool, periodOfSize(cutoff.getTime(), periodSize(age)).from, false);
      await expireEvents({ db, store, events, cutoff, mustWait: wait, drop, log: starts, signal });
      if (!hasWaited) done = { day: dayOf(time), rule };
    },
  };
}

function dayOf(time: Date): number {
  return periodOfSize(time.getTime(), "day").from;
}
