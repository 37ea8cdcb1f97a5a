import { type DeadLetterIdentity, formatDeadLetterName } from "#core/dead-letters/name.ts";
import { inReplayOrder, planByIndex, planReplay, type ReplayPlan } from "#core/dead-letters/replay.ts";
import { orCopy } from "#event-log/dead-letters/copies.ts";
import { type LogStarts, readDeadLetter } from "#event-log/dead-letters/reader.ts";
import { selectForReplay } from "#event-log/dead-letters/replay.ts";
import { findDeadLetters, type IndexedDeadLetter } from "#postgres/dead-letters/dead-letters.ts";
import { withoutReplaysSince } from "#postgres/dead-letters/locks.ts";

import { type DeadLetterOptions } from "./options.ts";
import { type Selection } from "./selection.ts";

type PlanOptions = Pick<DeadLetterOptions, "db" | "admin" | "owner" | "letters" | "scanMs">;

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
  const current = await findDeadLetters(options.db, [...wanted.values()]);
  const found = await withoutReplaysSince(options.db, current, arrivedAt);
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
    const room = Math.min(wanted, MAX_PLANNED - steps.length);
    const page = await selectForReplay(options, { ...value, after, limit: room, until });
    // If the scan has used all of the time, reading gets half as much again.
    const limits = { until: Math.max(until, performance.now() + options.scanMs / 2), signal };
    const planned = await planLetters(options, page.deadLetters, limits);
    steps.push(...planned);
    scanned += page.scanned;
    wanted -= planned.filter(({ plan }) => plan.action === "REPLAY").length;
    const isShort = planned.length < page.deadLetters.length;
    after = isShort ? planned.at(-1)!.letter : page.next;
    const isFull = wanted === 0 || steps.length >= MAX_PLANNED || performance.now() >= until;
    if (after === undefined || page.truncated || isShort || isFull) {
      const nextPageToken = tokenAfter(after);
      return { steps: inReplayOrder(steps), scanned, truncated: after !== undefined, nextPageToken };
    }
  }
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
    let plan: ReplayPlan | undefined = planByIndex(letter, options.owner);
    if (plan === undefined) {
      if (steps.length > 0 && performance.now() >= until) break;
      // A dead letter can be 16 MiB, so it is not kept in memory, but read again for publishing.
      const read = await readDeadLetter(options.admin, options.letters, letter, starts);
      plan = planReplay(letter, await orCopy(options.db.pool, letter, read), options.owner);
    }
    steps.push({ name: formatDeadLetterName(letter), letter, plan });
  }
  return steps;
}
