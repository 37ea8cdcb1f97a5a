import { setTimeout as sleep } from "node:timers/promises";

import {
  type DesiredState,
  type MemberEvent,
  type MemberState,
  nextMemberState,
} from "#core/consumers/state.ts";
import { type Consumer } from "#kafka/ports.ts";
import {
  type GroupControl,
  deleteMember,
  type MemberReport,
  reportMember,
} from "#postgres/consumers/control.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Logger } from "#runtime/log.ts";

import { createControlWatch } from "./control-watch.ts";

/** What a member has done, for its report. */
export interface MemberWork extends Pick<MemberReport, "generation" | "records"> {
  /** Why it cannot go on before a person has done something; undefined where it can. */
  readonly failure: string | undefined;
  /** What it has trouble with, and tries again by itself. */
  readonly unhealthyReason: string | undefined;
}

/** What {@link createGroupMember} needs. */
export interface GroupMemberOptions {
  readonly db: Database;
  /** The same database, for a connection that listens. */
  readonly url: string;
  readonly group: string;
  /** A host and a process; no other has it. */
  readonly worker: string;
  /** A fresh one for each time that the group is to run. */
  readonly createConsumer: () => Consumer;
  readonly work: () => MemberWork;
  /** Called each time that it has left the group. */
  readonly onLeft: () => void;
  readonly log: Logger;
}

/** This process as a member of a consumer group that is controlled as a whole. */
export interface GroupMember {
  /** Why it does not consume although it is to; undefined while it does, and while it is not to. */
  readonly unhealthyReason: string | undefined;
  /** That the group is not to run, by whom and since when, for a person. */
  readonly note: string | undefined;
  /** Consumes while the group is to run, until the signal is raised; then finishes what is in flight. */
  run(signal: AbortSignal): Promise<void>;
}

/** How often it looks at itself, and so how soon a change is told, in milliseconds. */
const REPORT_POLL_MS = 200;
/** How often it says that it lives, in milliseconds. */
const HEARTBEAT_MS = 3_000;

const EVENTS: Readonly<Record<DesiredState, MemberEvent>> = {
  RUNNING: "RUN",
  PAUSED: "PAUSE",
  STOPPED: "STOP",
  RESTARTING: "STOP",
};

/** What a person calls a group that is not to run. */
const STATE_LABELS: Readonly<Record<Exclude<DesiredState, "RUNNING">, string>> = {
  PAUSED: "paused",
  STOPPED: "stopped",
  RESTARTING: "being restarted",
};

/**
 * Joins and leaves a group by what the group is to do, and reports how it is. As long as it does not know what that is, it stays
 * out; once it knows, it goes on by what it knew last while the database is away.
 */
export function createGroupMember(options: GroupMemberOptions): GroupMember {
  const { db, group, worker, createConsumer, work, onLeft, log } = options;
  const watch = createControlWatch(options);
  const startedAt = Date.now();
  let state: MemberState = "STARTING";
  let consumer: Consumer | undefined;

  function move(event: MemberEvent): void {
    const before = state;
    state = nextMemberState(before, event);
    if (state !== before)
      log.info("The member of the group has changed its state", { group, from: before, to: state });
  }

  /** Consumes until the group is told something, or the signal is raised. */
  async function consume(signal: AbortSignal): Promise<void> {
    const leaving = new AbortController();
    const initialControl = watch.control;
    consumer = createConsumer();
    const left = consumer.run(AbortSignal.any([signal, leaving.signal])).then(() => true);
    for (let hasLeft = false; !hasLeft;) {
      const { change, control } = watch;
      if (control !== undefined) move(EVENTS[control.desired]);
      // Also where it is to run again by now: in between its offsets may have been moved.
      if (control !== initialControl) leaving.abort();
      hasLeft = await Promise.race([left, change.then(() => false)]);
    }
    move("LEFT");
    onLeft();
  }

  async function followDesiredState(signal: AbortSignal): Promise<void> {
    const stopped = new Promise<void>((resolve) => {
      const stop = (): void => {
        move("STOP");
        resolve();
      };
      if (signal.aborted) stop();
      else signal.addEventListener("abort", stop, { once: true });
    });
    while (!signal.aborted) {
      const { change, control } = watch;
      if (control?.desired === "RUNNING") {
        await consume(signal);
        continue;
      }
      if (control !== undefined) {
        move(EVENTS[control.desired]);
        // It is out already, or was never in.
        move("LEFT");
      }
      await Promise.race([change, stopped]);
    }
  }

  /** What it says of itself but for the time. */
  function describe(): MemberReport {
    const { failure, unhealthyReason: fault, ...done } = work();
    if (consumer !== undefined && watch.control?.desired === "RUNNING")
      move(failure !== undefined ? "FAILED" : consumer.isJoined ? "JOINED" : "LOST");
    return {
      ...done,
      group,
      worker,
      memberId: consumer?.memberId ?? "",
      state,
      revision: watch.control?.revision ?? 0n,
      partitions: consumer?.assignment.map(({ partition }) => partition) ?? [],
      error:
        watch.control?.desired === "RUNNING" ? (failure ?? fault ?? consumer?.unhealthyReason ?? "") : "",
      startedAt,
    };
  }

  async function report(signal: AbortSignal): Promise<void> {
    let reported = "";
    let reportedAt = -Infinity;
    while (!signal.aborted) {
      const now = describe();
      const { records: _, ...rest } = now;
      const text = JSON.stringify(rest, (_key, value: unknown) =>
        typeof value === "bigint" ? String(value) : value,
      );
      if (text !== reported || performance.now() - reportedAt >= HEARTBEAT_MS) {
        try {
          await reportMember(db, now);
          [reported, reportedAt] = [text, performance.now()];
        } catch (error) {
          log.debug("How this member is was not written down", { error });
        }
      }
      await sleep(REPORT_POLL_MS, undefined, { signal }).catch(() => undefined);
    }
  }

  return {
    get unhealthyReason() {
      if (watch.control === undefined) return `it is not known yet whether group ${group} is to run`;
      if (watch.control.desired !== "RUNNING") return undefined;
      return consumer === undefined ? "the group is about to be joined" : consumer.unhealthyReason;
    },
    get note() {
      return watch.control && describeControl(group, watch.control);
    },
    async run(signal) {
      const finished = new AbortController();
      // It is told until the end that it finishes what is in flight.
      const reporting = Promise.all([watch.run(finished.signal), report(finished.signal)]);
      try {
        await followDesiredState(signal);
      } finally {
        finished.abort();
        await reporting;
      }
      await deleteMember(db, { group, worker }).catch((error: unknown) => {
        log.debug("The member was not taken off the list", { error });
      });
    },
  };
}

function describeControl(group: string, { desired, changedBy, changedAt }: GroupControl): string | undefined {
  if (desired === "RUNNING") return undefined;
  const since = new Date(Number((changedAt ?? 0n) / 1_000n)).toISOString();
  return `group ${group} is ${STATE_LABELS[desired]} by ${changedBy ?? "nobody"} since ${since}`;
}
