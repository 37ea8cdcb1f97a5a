import { context } from "@opentelemetry/api";
import type { NewEvent, PlainEvent } from "../cloudevents/plain-event.ts";
import { type Inbox, type InboxCall, InboxError, type OpenTransaction } from "../inbox/inbox.ts";
import { findMarkedWithoutWork } from "../inbox/marked-without-work.ts";
import { type RunningHandler, SHARED_CONNECTION, trackHandler } from "../inbox/running-handlers.ts";
import { NAME_IN_USE } from "../inbox/statements.ts";
import { log, type LoggerOptions, warnOnce } from "../logger.ts";
import type { SchemaOptions } from "../schemas/schema.ts";
import { toDelivery } from "./delivery.ts";
import { describeErrorForLog, hasSqlState } from "./describe-error.ts";
import { isDeliveryOutcome, isWholeBatchPostponement, MarkedWithoutWork, ReleaseDelivery } from "./errors.ts";
import type { ConsumedDelivery, Handler } from "./handler.ts";
import { MAX_WAIT_MS } from "./next-step.ts";
import { findFailure, type ReturnedFailure } from "./returned.ts";
import type { Task } from "./task.ts";
import type { CallResult } from "./verdicts.ts";

export interface CallOptions {
  readonly handler: Handler;
  readonly inbox: Inbox | undefined;
  readonly maxLeaseMs: number;
  readonly concurrency?: number;
  /** Identifies the consumer to the inbox. */
  readonly consumer?: object;
  readonly client: SchemaOptions & LoggerOptions;
  readonly stopping?: AbortSignal;
  /** Starts counting `maxLeaseMs`, unless that has started. */
  readonly startClock?: () => void;
}

/** The error for rolling back, when there is nothing to report but the events that have failed by name. */
const ROLL_BACK = new Error("Some events of the batch have failed.");
/** A delivery that waits this long for the inbox's connection limit is released, so that another process can handle it. */
const PERMIT_WAIT_MS = 10_000;
const NO_PERMIT =
  "are waiting for other handlers to finish with its connections. This is not an error, and uses no attempt. If you want more handlers to run at once, enlarge the pool.";
/** The SQLSTATEs of an event that cannot be marked, such as one whose id has a character that the database's encoding lacks. */
const CANNOT_BE_MARKED = ["22008", "22021", "22P05", NAME_IN_USE];

/** Calls the application's handler with these tasks, in the inbox's transaction if there is one. It never rejects. */
export async function callHandler(tasks: readonly Task[], options: CallOptions): Promise<CallResult> {
  const { handler, inbox, maxLeaseMs, concurrency, consumer, client, stopping, startClock } = options;
  const failed = new Map<Task, unknown>();
  /** The tasks whose signals the handler has read. */
  const watched = new Set<Task>();
  let stage = "preparing" as "preparing" | "beginning" | "handling" | "ended";
  /** The handler's signal with an inbox. Aborting a lease's signal instead would end the lease, and hide the error from `onError`. */
  const rolledBack = inbox && new AbortController();
  let wasReadOnly = false;

  function deliveryOf(
    task: Task,
    event: PlainEvent,
    transaction: OpenTransaction<unknown> | undefined,
  ): ConsumedDelivery {
    const delivery = toDelivery(task, watched, rolledBack?.signal);
    function fail(error: unknown): void {
      if (stage === "ended")
        log(
          client,
          "error",
          `fail was called for ${task.name} after its handler had ended, and has no effect: ${describeErrorForLog(error)}`,
        );
      // After a rollback, the error says nothing about the event.
      else if (!failed.has(task) && !rolledBack?.signal.aborted) failed.set(task, error);
    }
    const record = (given: NewEvent): Promise<string> =>
      transaction!.record({ ...given, causedBy: given?.causedBy ?? event });
    return Object.assign(delivery, handler.takesBatches && { fail }, transaction && { record });
  }

  /** Rejects with what the handler throws, or with what counts as that. */
  async function handle(
    called: readonly Task[],
    events: readonly PlainEvent[],
    transaction?: OpenTransaction<unknown>,
  ): Promise<void> {
    stage = "handling";
    for (const task of called) task.hasReachedHandler = true;
    const running: RunningHandler = { events, inboxName: inbox?.name, marks: new Map() };
    const deliveries = called.map((task, index) => deliveryOf(task, events[index]!, transaction));
    async function callAgain(again: readonly object[]): Promise<unknown> {
      const chosen = new Set(again);
      const pick = <T>(all: readonly T[]): T[] => all.filter((_, index) => chosen.has(events[index]!));
      const mute = (task: Task): ConsumedDelivery => Object.assign(toDelivery(task), { fail() {} });
      return await findFailure(await handler.call(pick(events), pick(called).map(mute)));
    }
    let returned: ReturnedFailure | undefined;
    try {
      // The handler may change its array. Awaiting also starts a lazy result, such as a query builder.
      returned = await trackHandler(running, async () =>
        findFailure(await handler.call([...events], deliveries, transaction && { tx: transaction.tx })),
      );
      if (returned !== undefined) throw returned.error;
    } finally {
      // From here on, the inbox may commit.
      stage = "ended";
      wasReadOnly = running.wasReadOnly === true && running.marks.size === 0;
      if (running.marks.size > 0) await judgeOwnMarks(running, called, failed, returned, callAgain);
    }
    if (running.sharing) throw new TypeError(SHARED_CONNECTION);
    for (const { lease } of watched) if (lease.endReason !== undefined) throw lease.endReason;
    if (transaction && failed.size > 0) throw ROLL_BACK;
  }

  async function handleInInbox(events: readonly PlainEvent[]): Promise<void> {
    // Another consumer may get the event of a lease that has ended, and would wait for this transaction's mark.
    const ended = new AbortController();
    const signals = tasks.map(({ lease }) => lease.signal());
    const held = new Set(signals.filter(({ aborted }) => !aborted));
    let onLastLeaseEnd: (() => void) | undefined;
    function onAbort({ target }: Event): void {
      for (const controller of [ended, rolledBack!]) controller.abort((target as AbortSignal).reason);
      held.delete(target as AbortSignal);
      if (held.size === 0) onLastLeaseEnd?.();
    }
    for (const signal of signals) signal.addEventListener("abort", onAbort);
    stage = "beginning";
    let permitDeadline = performance.now() + PERMIT_WAIT_MS;
    // The wait for a connection can be long, and a stop or a pause also holds for a call that is still in it.
    const isUnwanted = (): boolean => stopping?.aborted || tasks.some(({ lease }) => lease.isUnwanted);
    const watch = setInterval(() => {
      if (stage !== "beginning") return clearInterval(watch);
      const isOverdue = performance.now() >= permitDeadline;
      if (isOverdue) warnOnce(client, `deliveries for the inbox ${JSON.stringify(inbox!.name)} ${NO_PERMIT}`);
      if (isOverdue || isUnwanted()) ended.abort(new ReleaseDelivery());
    }, MAX_WAIT_MS);
    // A library may call back in the context of another handler, which had the connection before.
    const active = context.active();
    const call: InboxCall = {
      events,
      subscription: tasks[0]!.name.split("/").at(-3),
      options: client,
      signal: ended.signal,
      maxLeaseMs,
      concurrency,
      consumer,
      onPermit() {
        permitDeadline = Infinity;
        startClock?.();
      },
      onRollback: (reason) => stage === "handling" && rolledBack!.abort(reason),
    };
    let handling: Promise<void> | undefined;
    try {
      await inbox!.run(call, async (transaction) => {
        if (stage === "beginning" && isUnwanted()) throw new ReleaseDelivery();
        const pick = <T>(all: readonly T[]): T[] => transaction.positions.map((position) => all[position]!);
        await (handling = context.with(active, () => handle(pick(tasks), pick(events), transaction)));
      });
    } catch (error) {
      // While a handler that was rolled back still runs, giving up its leases would let the retry run beside it.
      if (handling && held.size > 0)
        await Promise.race([
          handling.catch(() => {}),
          new Promise<void>((resolve) => (onLastLeaseEnd = resolve)),
        ]);
      throw error;
    } finally {
      clearInterval(watch);
      for (const signal of signals) signal.removeEventListener("abort", onAbort);
    }
  }

  let rest: CallResult["rest"] = { kind: "succeeded" };
  try {
    const events = tasks.map((task) => task.takeEvent());
    for (const event of events) handler.check(event);
    await (inbox ? handleInInbox(events) : handle(tasks, events));
  } catch (error) {
    const isDatabaseAtFault =
      stage === "beginning"
        ? !CANNOT_BE_MARKED.some((code) => hasSqlState(error, code))
        : (wasReadOnly && !isDeliveryOutcome(error)) ||
          (error instanceof InboxError && ["CONNECTION_TIMEOUT", "DATABASE_ERROR"].includes(error.reason));
    if (stage === "beginning" && error instanceof ReleaseDelivery) rest = { kind: "notStarted" };
    else if (isDatabaseAtFault) rest = { kind: "notCalled", error };
    else rest = error === ROLL_BACK ? { kind: "rolledBack" } : { kind: "threw", error };
    // The same trouble has probably caused the errors that the handler has passed to `fail`.
    if (isDatabaseAtFault) failed.clear();
  }
  stage = "ended";
  return interpret(tasks, { failed: new Map(failed), rest }, inbox !== undefined);
}

/** Fails those tasks permanently whose retry would be skipped, because of marks that the handler has committed too early. */
async function judgeOwnMarks(
  running: RunningHandler,
  tasks: readonly Task[],
  failed: Map<Task, unknown>,
  returned: ReturnedFailure | undefined,
  callAgain: (events: readonly object[]) => Promise<unknown>,
): Promise<void> {
  const isPostponed = [...failed.values()].some(isWholeBatchPostponement);
  const unacknowledged = new Set(isPostponed ? tasks : failed.keys());
  for (const task of tasks) if (task.previous && unacknowledged.has(task.previous)) unacknowledged.add(task);
  const eventsOf = (chosen: Pick<Set<Task>, "has">): object[] =>
    running.events.filter((_, index) => chosen.has(tasks[index]!));
  const mistakes = await findMarkedWithoutWork(
    running,
    eventsOf(failed),
    eventsOf(unacknowledged),
    returned,
    callAgain,
  );
  for (const [index, task] of tasks.entries()) {
    const mistake = mistakes.get(running.events[index]!);
    if (mistake)
      failed.set(task, new MarkedWithoutWork(mistake, { cause: failed.get(task) ?? returned?.error }));
  }
}

/** Handles the errors that say something about other events than the one for which they were given. */
function interpret(
  tasks: readonly Task[],
  { failed, rest }: CallResult & { failed: Map<Task, unknown> },
  hasInbox: boolean,
): CallResult {
  if (rest.kind === "threw" && rest.error instanceof MarkedWithoutWork)
    return { failed: new Map(tasks.map((task) => [task, rest.error])), rest };
  let thrown: { readonly error: unknown } | undefined;
  for (const [task, error] of failed) {
    // After one statement has failed, PostgreSQL refuses those of the later events too.
    if (!isWholeBatchPostponement(error) && !(hasInbox && tasks.length > 1 && hasSqlState(error, "25P02")))
      continue;
    failed.delete(task);
    if (!isWholeBatchPostponement(thrown?.error)) thrown = { error };
  }
  const isPostponed = rest.kind === "threw" && isWholeBatchPostponement(rest.error);
  return { failed, rest: thrown && !isPostponed ? { kind: "threw", ...thrown } : rest };
}
