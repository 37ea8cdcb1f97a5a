import { context } from "@opentelemetry/api";
import { log, type LoggerOptions } from "../logger.ts";
import { type WeirError } from "../rpc/error.ts";
import { type Settings } from "./consume-options.ts";
import { toDelivery } from "./delivery.ts";
import { describeErrorForLog } from "./describe-error.ts";
import { isDeliveryOutcome, PostponeDelivery } from "./errors.ts";
import { createLossLog } from "./leases/lost-leases.ts";
import { type Call } from "./scheduler.ts";
import { type Task } from "./task.ts";
import { traceAttempt, traceBatch } from "./tracing.ts";
import { type CallResult } from "./verdicts.ts";

/** Troubles that last would fill the log, so each kind is written at most this often. */
const REPEAT_MS = 60_000;

/** Tells the application what goes wrong in a consumer, through `onError`, the logger and traces. No method throws. */
export interface Reporter {
  /** Gives a call of the handler its span, and reports its errors. */
  observe(tasks: readonly Task[], run: () => Promise<CallResult>): Call;
  error(task: Task, error: unknown): void;
  lostLease(task: Task, message: string): void;
  readonly blocked: (tasks: readonly Task[]) => void;
  /** Without it, a consumer with a wrong URL would look like one with nothing to do. */
  readonly failedPull: (error: WeirError) => void;
}

/** An event without a trace gets the context that is active now. */
export function createReporter(
  name: string,
  options: LoggerOptions,
  { onError }: Pick<Settings, "onError">,
): Reporter {
  const outer = context.active();
  const logLoss = createLossLog(options);
  const loggedAt = new Map<string, number>();

  function logRarely(kind: string, level: "warn" | "error", message: () => string): void {
    if (performance.now() - (loggedAt.get(kind) ?? -Infinity) < REPEAT_MS) return;
    loggedAt.set(kind, performance.now());
    log(options, level, message());
  }

  function logError({ name, pulled, state }: Task, error: unknown): void {
    const outcome = state === "interrupted" ? "was interrupted" : "failed";
    log(options, "error", `attempt ${pulled.attempt} of ${name} ${outcome}. ${describeErrorForLog(error)}`);
  }

  function report(task: Task, error: unknown): void {
    (task.trace ?? traceAttempt(outer, task.pulled))
      .within(async () => await (onError ? onError(error, toDelivery(task)) : logError(task, error)))
      .catch((thrown: unknown) =>
        logError(task, new AggregateError([error, thrown], "The handler failed, and so did onError.")),
      );
  }

  function observe(tasks: readonly Task[], run: () => Promise<CallResult>): Call {
    const first = tasks[0]!;
    const trace =
      tasks.length > 1
        ? traceBatch(
            outer,
            tasks.map(({ pulled }) => pulled),
          )
        : traceAttempt(outer, first.pulled);
    if (tasks.length === 1) first.trace = trace;
    return {
      async run() {
        trace.start();
        const result = await trace.within(run);
        const { failed, rest } = result;
        const hasFailedAlone = tasks.length === 1 && failed.has(first);
        trace.end("error" in rest ? rest : hasFailedAlone ? { error: failed.get(first) } : undefined);
        return result;
      },
      abandon(reason) {
        trace.end({ error: reason });
        for (const task of tasks) report(task, reason);
      },
      report({ rest }, { fail, backOff, retry }) {
        // The end of a lease has been reported already.
        const isNews = (task: Task, error: unknown): boolean =>
          error === undefined || error !== task.lease.endReason;
        for (const [task, error] of fail)
          if (!(error instanceof PostponeDelivery) && isNews(task, error)) report(task, error);
        if (!("error" in rest)) return;
        const { error } = rest;
        if (onError) {
          for (const task of backOff) if (isNews(task, error)) report(task, error);
        } else if (backOff.length > 0)
          logRarely(
            "notCalled",
            "error",
            () => `deliveries of ${name} wait, and will be tried again. ${describeErrorForLog(error)}`,
          );
        // No delivery has failed yet, so this is not for `onError`. But an error that only large batches cause must be seen.
        if (retry.length > 0 && !isDeliveryOutcome(error))
          logRarely(
            "split",
            "warn",
            () =>
              `a batch of ${tasks.length} events from ${name} failed, and is split. ${SPLIT_ADVICE} ${describeErrorForLog(error)}`,
          );
      },
    };
  }

  return {
    observe,
    error: report,
    lostLease: (task, message) => (onError ? report(task, new Error(message)) : logLoss(task.name, message)),
    blocked: ([first]) =>
      logRarely(
        "blocked",
        "warn",
        () =>
          `${first!.name} has come again, but its earlier handler is still running, so it waits. If that hangs, restart the consumer.`,
      ),
    failedPull: ({ message }) =>
      logRarely("pull", "error", () => `cannot pull from ${name}, and will keep trying: ${message}`),
  };
}

const SPLIT_ADVICE =
  "The handler gets its other events again. To avoid that, call fail on the delivery that has failed, or use consume for work on single events.";
