import { type MessageInitShape } from "@bufbuild/protobuf";
import { type HandlerContext } from "@connectrpc/connect";

import { type DeadLetter } from "#core/dead-letters/dead-letter.ts";
import { formatDeadLetterName } from "#core/dead-letters/name.ts";
import { type LogPosition } from "#core/event.ts";
import { type Reason, type Result } from "#core/reason.ts";
import { HOUR_MS } from "#core/time-units.ts";
import { readDeadLetter } from "#event-log/dead-letters/reader.ts";
import { type PreparedReplay, prepareReplay } from "#event-log/dead-letters/replay.ts";
import { EventLogError } from "#event-log/errors.ts";
import { ReplayAction, ReplayOutcome, type ReplayStepSchema } from "#gen/weir/admin/v1/dead_letter_pb.ts";
import {
  type IndexedDeadLetter,
  markReplayedStatement,
  type ReplayCause,
} from "#postgres/dead-letters/dead-letters.ts";
import { lockUnreplayed } from "#postgres/dead-letters/locks.ts";
import { supersedeOthers } from "#postgres/dead-letters/resolution.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";

import { callerOf } from "../auth/auth.ts";
import { auditKey } from "../audit/interceptor.ts";
import { abortable } from "../http/deadlines.ts";
import { toReadError } from "../rpc/read-errors.ts";
import { type DeadLetterOptions } from "./options.ts";
import { type Step } from "./replay-plan.ts";

/** A run stops this long before the call's deadline, to leave time for the response. */
const RESPONSE_RESERVE_MS = 1_000;
const MAX_RUN_MS = HOUR_MS;

/** A step as a protobuf message. */
export type StepMessage = MessageInitShape<typeof ReplayStepSchema>;

/** The result of running a plan. */
export interface Run {
  readonly steps: StepMessage[];
  readonly published: number;
  /** Records that the log rejected individually. */
  readonly refused: number;
  readonly stoppedAt?: string;
  readonly stopReason?: Reason;
}

/**
 * Publishes the dead letters one at a time, each after the previous one is acknowledged and marked as replayed. A
 * record that the log rejects individually is skipped. Any other failure ends the run.
 */
export async function runPlan(
  options: DeadLetterOptions,
  plan: readonly Step[],
  context: HandlerContext,
): Promise<Run> {
  const note = context.values.get(auditKey);
  const by = { principal: callerOf(context).principal, cause: note?.entry ?? "" };
  const signal = AbortSignal.any([context.signal, runDeadline(context)]);
  const steps: StepMessage[] = [];
  let published = 0;
  let refused = 0;
  let stop: { readonly at: string; readonly reason: Reason } | undefined;
  for (const step of plan) {
    const { letter, name } = step;
    const message = toMessage(step);
    steps.push(message);
    if (step.plan.action !== "REPLAY" || letter === undefined) continue;
    if (stop !== undefined) {
      message.outcome = ReplayOutcome.NOT_REACHED;
      continue;
    }
    const done = signal.aborted
      ? deadlineExceeded
      : await replay(options, by, letter, step.plan.attempt, signal);
    Object.assign(message, done.message);
    if (done.message.outcome === ReplayOutcome.PUBLISHED) published += 1;
    if (done.message.outcome === ReplayOutcome.REFUSED && done.stop === undefined) refused += 1;
    if (done.stop !== undefined) stop = { at: name, reason: done.stop };
    // Update the audit entry after every step, in case the call fails later.
    if (note !== undefined) note.outcome = { published, refused };
  }
  if (note !== undefined && stop !== undefined) note.result = stop.reason;
  return { steps, published, refused, ...(stop && { stoppedAt: stop.at, stopReason: stop.reason }) };
}

function runDeadline(context: HandlerContext): AbortSignal {
  const left = context.timeoutMs() ?? Number.POSITIVE_INFINITY;
  return AbortSignal.timeout(Math.min(Math.max(0, Math.floor(left - RESPONSE_RESERVE_MS)), MAX_RUN_MS));
}

/** The outcome of one step, and the reason if it ends the run. */
interface StepResult {
  readonly message: Pick<StepMessage, "action" | "attempt" | "outcome" | "why" | "position">;
  readonly stop?: Reason;
  /** The record's new position, if it was published. */
  readonly position?: LogPosition;
}

const deadlineExceeded: StepResult = {
  message: { outcome: ReplayOutcome.NOT_REACHED, why: "The call's deadline was reached." },
  stop: "DEADLINE_EXCEEDED",
};

function unavailable(why: string): StepResult {
  return { message: { outcome: ReplayOutcome.REFUSED, why }, stop: "PRODUCER_UNAVAILABLE" };
}

/**
 * Publishes a dead letter's record and marks it as replayed. The row lock keeps concurrent replays from publishing it
 * twice.
 */
async function replay(
  options: DeadLetterOptions,
  by: ReplayCause,
  letter: IndexedDeadLetter,
  attempt: number,
  signal: AbortSignal,
): Promise<StepResult> {
  let done: StepResult | undefined;
  let isLocked = false;
  try {
    return await transaction(options.db, async (tx) => {
      if (!(await lockUnreplayed(tx, [letter])).has(letter)) return superseded;
      isLocked = true;
      done = await publish(options, tx, letter, signal);
      const { position } = done;
      if (position === undefined) return done;
      await tx.query(markReplayedStatement([{ deadLetter: letter, attempt, position }], by));
      if (letter.state !== "UNRESOLVED") await supersedeOthers(tx, letter);
      return done;
    });
  } catch (error) {
    if (isLocked && done === undefined) throw error;
    return databaseFailed(options, letter, done, error);
  }
}

const superseded: StepResult = {
  message: {
    outcome: ReplayOutcome.SUPERSEDED,
    why: "Another call or a redrive replayed or resolved it in the meantime. This call did not publish it.",
  },
};

async function publish(
  options: DeadLetterOptions,
  tx: Tx,
  letter: IndexedDeadLetter,
  signal: AbortSignal,
): Promise<StepResult> {
  let read: Result<DeadLetter> | undefined;
  try {
    read = await abortable(readDeadLetter(options.admin, options.letters, letter), signal);
  } catch (error) {
    if (signal.aborted) return deadlineExceeded;
    if (error instanceof EventLogError)
      return unavailable(`Could not read the dead letter: ${error.message}`);
    throw error;
  }
  let plan: PreparedReplay;
  try {
    // Plan again, because the dead letter may have changed or left the topic since the first read.
    plan = await prepareReplay(options, letter, read, tx);
  } catch (error) {
    const failure = toReadError(error, undefined, "");
    if (failure === undefined) throw error;
    const why = `Nothing was published, because its copy or its idempotency key could not be looked up: ${failure.rawMessage}`;
    return { message: { outcome: ReplayOutcome.NOT_REACHED, why }, stop: "DATABASE_UNAVAILABLE" };
  }
  if (plan.action !== "REPLAY") {
    const { action, why } = plan;
    return { message: { action: ACTIONS[action], attempt: 0, outcome: ReplayOutcome.REFUSED, why } };
  }
  const result = await options.producer.publish(plan.record, signal);
  switch (result.outcome) {
    case "acknowledged": {
      const { position } = result;
      return { message: { outcome: ReplayOutcome.PUBLISHED, position }, position };
    }
    case "refused":
      return result.isRecordSpecific
        ? {
            message: {
              outcome: ReplayOutcome.REFUSED,
              why: `The event log rejected the record: ${result.detail}`,
            },
          }
        : unavailable(`Nothing was published: ${result.detail}`);
    case "unknown": {
      const why = `The record was sent but not acknowledged, so it may have been published: ${result.detail}`;
      return { message: { outcome: ReplayOutcome.UNKNOWN, why }, stop: "PUBLISH_OUTCOME_UNKNOWN" };
    }
  }
}

/** The step's result if the database failed before or after publishing. */
function databaseFailed(
  { log }: DeadLetterOptions,
  letter: IndexedDeadLetter,
  done: StepResult | undefined,
  error: unknown,
): StepResult {
  const detail = error instanceof Error ? error.message : String(error);
  if (done === undefined) {
    const why = `Nothing was published, because the dead letter's row could not be locked: ${detail}`;
    return { message: { outcome: ReplayOutcome.NOT_REACHED, why }, stop: "DATABASE_UNAVAILABLE" };
  }
  if (done.message.outcome !== ReplayOutcome.PUBLISHED) return done;
  log.error("A dead letter was published but could not be marked as replayed, so it may be replayed again", {
    name: formatDeadLetterName(letter),
    error,
  });
  const why = `The record was published but could not be marked as replayed: ${detail}`;
  return { message: { ...done.message, why }, stop: "DATABASE_UNAVAILABLE" };
}

const ACTIONS: Readonly<Record<Step["plan"]["action"], ReplayAction>> = {
  REPLAY: ReplayAction.REPLAY,
  UNDECODABLE: ReplayAction.UNDECODABLE,
  FOREIGN_TOPIC: ReplayAction.FOREIGN_TOPIC,
  BUDGET_EXHAUSTED: ReplayAction.BUDGET_EXHAUSTED,
  NOT_FOUND: ReplayAction.NOT_FOUND,
  TOO_LARGE: ReplayAction.TOO_LARGE,
};

/** Converts a planned step to its protobuf message. */
export function toMessage({ name, plan }: Step): StepMessage {
  return {
    name,
    action: ACTIONS[plan.action],
    ...("attempt" in plan ? { attempt: plan.attempt } : { why: plan.why }),
  };
}
