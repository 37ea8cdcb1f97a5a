import { setTimeout as sleep } from "node:timers/promises";

import { type Reason } from "#core/reason.ts";
import { type EventWriter } from "#core/store/writer.ts";
import { EventLogError } from "#event-log/errors.ts";
import { type Admin } from "#event-log/log.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { OtherGroupError } from "#postgres/consumers/claims.ts";
import { listMembers, readControl } from "#postgres/consumers/control.ts";
import { classify } from "#postgres/db/errors.ts";
import { keepLease } from "#postgres/db/lease.ts";
import { type Database } from "#postgres/db/pool.ts";
import {
  beginMoving,
  beginStarting,
  claimRestart,
  endRestart,
  giveUpRestart,
  renewRestart,
  type Restart,
} from "#postgres/consumers/restarts.ts";
import { type Logger } from "#runtime/log.ts";
import { repeat } from "#runtime/periodic.ts";
import { type Service } from "#runtime/service.ts";

import { countLost, refreshSeeks } from "./restart-plan.ts";

/** Options for {@link createRestartRunner}. */
export interface RestartRunnerOptions {
  readonly database: Database;
  readonly store: EventWriter<Tx>;
  readonly admin: Pick<Admin, "groupMembers" | "moveOffsets">;
  /** The unique id of this server process. */
  readonly owner: string;
  readonly log: Logger;
  /** The lease on a restart, and the time between two looks for an expired one, in milliseconds; 5 s by default. */
  readonly leaseMs?: number;
  /** Time limits in milliseconds for workers to finish and for all members to leave; 30 s and 60 s by default. */
  readonly drainMs?: readonly [workers: number, all: number];
  /** The time limit for saving the offsets in each of the log and PostgreSQL, in milliseconds; 30 s by default. */
  readonly moveMs?: number;
}

/** Runs restarts of consumer groups. */
export interface RestartRunner extends Service {
  readonly owner: string;
  readonly leaseMs: number;
  /** Executes a restart whose lease this server holds. */
  take(restart: Restart): void;
  /** The log's error, while it keeps this server from seeing whether a group has drained. */
  drainError(group: string): string | undefined;
}

const LEASE_MS = 5_000;
const DRAIN_MS = [30_000, 60_000] as const;
const MOVE_MS = 30_000;
/** How often to check whether members have left or joined. Polling slows down if none joins for a minute. */
const POLL_MS = 200;
const SLOW_POLL_MS = 2_000;
const SLOW_POLL_AFTER_MS = 60_000;

/**
 * Executes the restarts requested from this server and those left behind by a dead server. Each step either commits
 * together with its effects or is idempotent. A lease with an epoch keeps other servers out.
 */
export function createRestartRunner(options: RestartRunnerOptions): RestartRunner {
  const { database, admin, owner, log, leaseMs = LEASE_MS, drainMs = DRAIN_MS, moveMs = MOVE_MS } = options;
  const running = new Set<Promise<void>>();
  const drainErrors = new Map<string, string>();
  const stopping = new AbortController();

  const STEPS: Readonly<
    Record<Restart["step"], (restart: Restart, signal: AbortSignal) => Promise<Restart | undefined>>
  > = { DRAINING: drain, MOVING: move, STARTING: start, COMPLETED: () => Promise.resolve(undefined) };

  async function drain(restart: Restart, signal: AbortSignal): Promise<Restart | undefined> {
    const { group, kind, seeks } = restart;
    const [workersMs, allMs] = drainMs;
    const began = performance.now() - restart.ageMs;
    for (;;) {
      const left = await remainingMembers(group);
      if (left.members === undefined) drainErrors.set(group, left.error);
      else drainErrors.delete(group);
      const waited = performance.now() - began;
      const isWaiting = waited < workersMs && left.isWorking;
      if (left.members?.length === 0 && !isWaiting)
        return write(restart, signal, () =>
          beginMoving(database, restart, (checkpoints) => refreshSeeks(kind, seeks, checkpoints)),
        );
      if (waited > allMs) {
        if (left.members === undefined) return giveUp(restart, "KAFKA_UNAVAILABLE", left.error);
        return giveUp(
          restart,
          "GROUP_HAS_MEMBERS",
          `${left.members.join(", ")} did not leave the group within ${allMs / 1_000} s; no offsets were moved`,
        );
      }
      await sleep(POLL_MS, undefined, { signal });
    }
  }

  /**
   * The group's members in the log (undefined if the log is unavailable), and whether any worker still reports work in
   * flight.
   */
  async function remainingMembers(group: string): Promise<{
    readonly members: readonly string[] | undefined;
    readonly isWorking: boolean;
    readonly error: string;
  }> {
    const workers = await listMembers(database, group);
    const isWorking = workers.some(({ gone, state }) => !gone && state !== "STOPPED" && state !== "FAILED");
    try {
      const members = (await admin.groupMembers(group)).map(({ id, clientId, host }) => {
        const worker = workers.find(({ memberId }) => memberId === id);
        return worker === undefined
          ? describeForeignMember({ clientId, host })
          : `the worker ${worker.worker}`;
      });
      return { members, isWorking, error: "" };
    } catch (error) {
      if (!(error instanceof EventLogError)) throw error;
      return { members: undefined, isWorking, error: error.message };
    }
  }

  async function move(restart: Restart, signal: AbortSignal): Promise<Restart | undefined> {
    const { group, seeks } = restart;
    const until = performance.now() + moveMs;
    for (;;) {
      const [reason, error] = await moveOffsets(group, seeks);
      if (reason === undefined)
        return write(restart, signal, () => beginStarting(database, options.store, restart));
      if (performance.now() > until) return giveUp(restart, reason, error);
      await sleep(POLL_MS, undefined, { signal });
    }
  }

  /** Saves a step in the database. A persistent error would block the group forever, so it abandons the restart. */
  async function write(
    restart: Restart,
    signal: AbortSignal,
    step: () => Promise<Restart | undefined>,
  ): Promise<Restart | undefined> {
    const until = performance.now() + moveMs;
    for (;;) {
      try {
        return await step();
      } catch (error) {
        if (error instanceof OtherGroupError) return giveUp(restart, "NO_CHECKPOINTS", error.message);
        // Abandoning the restart needs the database too.
        if (classify(error) === "unavailable") throw error;
        if (performance.now() > until) return giveUp(restart, "INTERNAL", String(error));
      }
      await sleep(POLL_MS, undefined, { signal });
    }
  }

  /** Moves the committed offsets in the log. Returns the reason and message on failure. */
  async function moveOffsets(
    group: string,
    seeks: Restart["seeks"],
  ): Promise<readonly [reason?: Reason, error?: string]> {
    try {
      for (const [topic, own] of Map.groupBy(seeks, (seek) => seek.topic)) {
        const offsets = new Map(own.map(({ partition, to }) => [partition, to]));
        if (!(await admin.moveOffsets(group, topic, offsets)))
          return ["GROUP_HAS_MEMBERS", "a member joined the group after it was drained"];
      }
      return [];
    } catch (error) {
      return error instanceof EventLogError
        ? ["KAFKA_UNAVAILABLE", error.message]
        : ["INTERNAL", String(error)];
    }
  }

  async function start(restart: Restart, signal: AbortSignal): Promise<undefined> {
    const began = performance.now();
    const { group, generation = 0n } = restart;
    for (const seek of restart.seeks) {
      const [{ topic, partition, logStart }, records] = [seek, countLost(seek)];
      if (records > 0n)
        log.error("Records left the log before they were stored and are lost", {
          topic,
          partition,
          records,
          logStart,
        });
    }
    for (;;) {
      const members = await listMembers(database, group);
      const runs = members.some(
        (each) => !each.gone && each.state === "RUNNING" && each.generation >= generation,
      );
      const isOver = runs || (await readControl(database, group)).desired !== "RUNNING";
      if (isOver) {
        log.info("A consumer group was restarted", { group, generation, isRunning: runs });
        await endRestart(database, restart, runs);
        return;
      }
      const isSlow = performance.now() - began > SLOW_POLL_AFTER_MS;
      await sleep(isSlow ? SLOW_POLL_MS : POLL_MS, undefined, { signal });
    }
  }

  async function giveUp(restart: Restart, reason: Reason, error = ""): Promise<undefined> {
    const { group, step } = restart;
    log.error("A restart was abandoned, and its consumer group is stopped", { group, step, reason, error });
    await giveUpRestart(database, restart, { reason, error });
  }

  async function execute(restart: Restart): Promise<void> {
    const lost = new AbortController();
    const signal = AbortSignal.any([stopping.signal, lost.signal]);
    const renew = (): Promise<void> =>
      renewRestart(database, restart, leaseMs).then(
        (isOurs) => void (isOurs || lost.abort()),
        () => {},
      );
    try {
      using _renewing = keepLease(leaseMs, renew);
      let now: Restart | undefined = restart;
      while (now !== undefined) {
        log.info("A consumer group is being restarted", { group: now.group, step: now.step });
        now = await STEPS[now.step](now, signal);
        // The lease was not extended while the step had the restart locked.
        await renew();
      }
    } catch (error) {
      if (!signal.aborted)
        log.warn("A restart was interrupted and will be resumed", { group: restart.group, error });
    } finally {
      drainErrors.delete(restart.group);
      if (!lost.signal.aborted) await renewRestart(database, restart, 0).catch(() => {});
    }
  }

  function take(restart: Restart): void {
    const run = execute(restart).finally(() => running.delete(run));
    running.add(run);
  }

  return {
    name: "restarts",
    ready: Promise.resolve(),
    owner,
    leaseMs,
    take,
    drainError: (group) => drainErrors.get(group),
    async run(signal) {
      signal.addEventListener("abort", () => stopping.abort(), { once: true });
      await repeat({ name: "Claiming consumer restarts", intervalMs: leaseMs, signal }, async () => {
        try {
          const found = await claimRestart(database, { owner, leaseMs });
          if (found !== undefined) take(found);
        } catch (error) {
          log.debug("Could not poll for restarts", { error });
        }
      });
      await Promise.all(running);
    },
  };
}

/** Formats a group member that is not a Weir worker, so that an operator can find it. */
export function describeForeignMember({
  clientId,
  host,
}: {
  readonly clientId: string;
  readonly host: string;
}): string {
  return `${clientId} (${host.replace(/^\//, "")})`;
}
