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
import { type LogStarts, readDeadLetter } from "#kafka/dead-letters/reader.ts";
import { type Admin } from "#kafka/ports.ts";
import { type Topic } from "#kafka/admin/topics.ts";
import {
  findDeadLetters,
  type IndexedDeadLetter,
  type DeadLetterCursor,
  selectDeadLetters,
} from "#postgres/dead-letters/dead-letters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Selection } from "./selection.ts";

/** What planning a replay needs. */
export interface PlanOptions {
  readonly database: Database;
  readonly admin: Pick<Admin, "readAt" | "findByKey" | "logRanges" | "hasTopic">;
  /** The only group and topic that anything is replayed for. */
  readonly owner: ReplayOwner;
  /** The dead-letter topic. */
  readonly letters: Pick<Topic, "name" | "partitions">;
  /** How long letters are looked through and read for one plan, in milliseconds; where finding them took all of it, half as long again. */
  readonly scanMs: number;
}

/** How many letters one plan has at most, those that cannot be replayed included. */
const MAX_PLANNED = 1_000;

/** A letter that is to be replayed, and what can be done with it; a name without a letter has none. */
export interface Step {
  readonly name: string;
  readonly letter: IndexedDeadLetter | undefined;
  readonly plan: ReplayPlan | { readonly action: "NOT_FOUND"; readonly why: string };
}

type LetterStep = Step & { readonly letter: IndexedDeadLetter };

/** What is to be done, in the order of doing. */
export interface Plan {
  readonly steps: readonly Step[];
  readonly scanned: number;
  readonly truncated: boolean;
  readonly nextPageToken: string;
}

/** A plan for the letters of these names, the oldest first, those that there are not last. Rejects once the signal is raised. */
export async function planNamed(
  options: PlanOptions,
  names: readonly DeadLetterIdentity[],
  signal: AbortSignal,
): Promise<Plan> {
  const wanted = new Map(names.map((identity) => [formatDeadLetterName(identity), identity]));
  const found = await findDeadLetters(options.database, [...wanted.values()]);
  const limits = { until: Number.POSITIVE_INFINITY, signal };
  const steps = inReplayOrder(await planLetters(options, found.toSorted(byTime), limits));
  for (const { name } of steps) wanted.delete(name);
  const missing = Array.from(wanted.keys(), (name): Step => {
    return { name, letter: undefined, plan: { action: "NOT_FOUND", why: "There is no such dead letter." } };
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
 * The oldest letters of a choice, until as many can be replayed as are wanted; those that cannot do not count. It ends short, with a token to go
 * on with, where that takes too long, and rejects once the signal is raised.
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
      unreplayed: true,
      after,
      limit: Math.min(wanted, MAX_PLANNED - steps.length),
      until,
    });
    const limits = { until: Math.max(until, performance.now() + options.scanMs / 2), signal };
    const planned = await planLetters(options, page.letters, limits);
    steps.push(...planned);
    scanned += page.scanned;
    wanted -= planned.filter(({ plan }) => plan.action === "REPLAY").length;
    const isShort = planned.length < page.letters.length;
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

/** Plans letters, until there is no time to read another one; one is read always. */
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
      plan = planReplay(letter, await readDeadLetter(options, letter, starts), options.owner);
    }
    steps.push({ name: formatDeadLetterName(letter), letter, plan });
  }
  return steps;
}

/** Letters are read one at a time and let go, when they are planned and again when they are published: each may be 16 MiB. */
export function readDeadLetter(
  { admin, letters }: PlanOptions,
  letter: IndexedDeadLetter,
  starts?: LogStarts,
): Promise<Result<DeadLetter> | undefined> {
  return readDeadLetter(admin, letters, { ...letter, writtenAt: Number(letter.time / 1_000n) }, starts);
}
