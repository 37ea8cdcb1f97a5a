import { type DeadLetter } from "#core/dead-letters/dead-letter.ts";
import { type DeadLetterIdentity, formatDeadLetterName } from "#core/dead-letters/name.ts";
import { type Result } from "#core/reason.ts";
import {
  inReplayOrder,
  planByIndex,
  planReplay,
  type ReplayOwner,
  type ReplayPlan,
} from "#core/dead-letters/replay.ts";
import { type LogStarts, readDeadLetter } from "#event-log/dead-letters/reader.ts";
import { type Admin } from "#event-log/log.ts";
import { type Topic } from "#event-log/topics.ts";
import {
  findDeadLetters,
  type IndexedDeadLetter,
  type DeadLetterCursor,
  selectDeadLetters,
} from "#postgres/dead-letters/dead-letters.ts";
import { withoutReplaysSince } from "#postgres/dead-letters/locks.ts";
import { type Database } from "#postgres/db/pool.ts";

import { type Selection } from "./selection.ts";

/** Options for planning a replay. */
export interface PlanOptions {
  readonly database: Database;
  readonly admin: Pick<Admin, "readAt" | "readCopies" | "findByKey" | "logRanges" | "hasTopic">;
  /** The only group and topic whose dead letters can be replayed. */
  readonly owner: ReplayOwner;
  /** The dead-letter topic. */
  readonly letters: Pick<Topic, "name" | "partitions">;
  /**
   * The time limit for one plan, in milliseconds. If the index scan uses all of it, reading gets half as much again.
   */
  readonly scanMs: number;
}

/** The maximum size of a plan, including dead letters that cannot be replayed. */
const MAX_PLANNED = 1_000;

/** A dead letter and its planned action. `letter` is undefined if the name was not found. */
export interface Step {
  readonly name: string;
  readonly letter: IndexedDeadLetter | undefined;
  readonly plan: ReplayPlan | { readonly action: "NOT_FOUND"; readonly why: string };
}

type LetterStep = Step & { readonly letter: IndexedDeadLetter };

/** The steps of a replay, in execution order. */
export interface Plan {
  readonly steps: readonly Step[];
  readonly scanned: number;
  readonly truncated: boolean;
  readonly nextPageToken: string;
}

/**
 * Plans the named dead letters, oldest first, with unknown names last. Naming a replayed dead letter replays it again,
 * but only if the caller could have known: a replay after `arrivedAt` (a performance.now() value) supersedes this one.
 * Rejects if the signal is aborted.
 */
export async function planNamed(
  options: PlanOptions,
  names: readonly DeadLetterIdentity[],
  arrivedAt: number,
  signal: AbortSignal,
): Promise<Plan> {
  const wanted = new Map(names.map((identity) => [formatDeadLetterName(identity), identity]));
  const current = await findDeadLetters(options.database, [...wanted.values()]);
  const found = await withoutReplaysSince(options.database, current, arrivedAt);
  const limits = { until: Number.POSITIVE_INFINITY, signal };
  const steps = inReplayOrder(await planLetters(options, found.toSorted(byTime), limits));
  for (const { name } of steps) wanted.delete(name);
  const missing = Array.from(wanted.keys(), (name): Step => {
    return { name, letter: undefined, plan: { action: "NOT_FOUND", why: "The dead letter was not found." } };
  });
  return { steps: [...steps, ...missing], scanned: found.length, truncated: false, nextPageToken: "" };
}

function byTime(a: IndexedDeadLetter, b: IndexedDeadLetter): number {
  return a.time < b.time
    ? -1
    : a.time > b.time
      ? 1
      : a.partition - b.partition || (a.offset < b.offset ? -1 : 1);
}

/**
 * Plans the oldest selected dead letters until `limit` of them are replayable. If time runs out, it returns a shorter
 * plan with a page token. Rejects if the signal is aborted.
 */
export async function planSelected(
  options: PlanOptions,
  { value, tokenAfter }: Selection,
  limit: number,
  signal: AbortSignal,
): Promise<Plan> {
  const until = performance.now() + options.scanMs;
  const steps: LetterStep[] = [];
  let [after, scanned, wanted] = [value.after, 0, limit];
  for (;;) {
    const page = await selectDeadLetters(options.database, {
      ...value,
      group: options.owner.group,
      letterTopic: options.letters.name,
      unresolved: true,
      isForReplay: true,
      after,
      limit: Math.min(wanted, MAX_PLANNED - steps.length),
      until,
    });
    const limits = { until: Math.max(until, performance.now() + options.scanMs / 2), signal };
    const planned = await planLetters(options, page.deadLetters, limits);
    steps.push(...planned);
    scanned += page.scanned;
    wanted -= planned.filter(({ plan }) => plan.action === "REPLAY").length;
    const isShort = planned.length < page.deadLetters.length;
    after = isShort ? cursorOf(planned.at(-1)!.letter) : page.next;
    const isFull = wanted === 0 || steps.length >= MAX_PLANNED || performance.now() >= until;
    if (after === undefined || page.truncated || isShort || isFull) {
      const nextPageToken = tokenAfter(after);
      return { steps: inReplayOrder(steps), scanned, truncated: after !== undefined, nextPageToken };
    }
  }
}

function cursorOf({ time, topic, partition, offset }: IndexedDeadLetter): DeadLetterCursor {
  return { time, topic, partition, offset };
}

/** Plans dead letters until time runs out, but always at least one. */
async function planLetters(
  options: PlanOptions,
  letters: readonly IndexedDeadLetter[],
  { until, signal }: { readonly until: number; readonly signal: AbortSignal },
): Promise<LetterStep[]> {
  const steps: LetterStep[] = [];
  const starts: LogStarts = new Map();
  for (const letter of letters) {
    signal.throwIfAborted();
    let plan = planByIndex(letter, options.owner);
    if (plan === undefined) {
      if (steps.length > 0 && performance.now() >= until) break;
      plan = planReplay(letter, await fetchDeadLetter(options, letter, starts), options.owner);
    }
    steps.push({ name: formatDeadLetterName(letter), letter, plan });
  }
  return steps;
}

/** A dead letter can be 16 MiB, so it is not kept in memory: it is read once for planning and again for publishing. */
export function fetchDeadLetter(
  { admin, letters }: PlanOptions,
  letter: IndexedDeadLetter,
  starts?: LogStarts,
): Promise<Result<DeadLetter> | undefined> {
  return readDeadLetter(admin, letters, { ...letter, writtenAt: Number(letter.time / 1_000n) }, starts);
}
