import { create } from "@bufbuild/protobuf";
import { timestampNow } from "@bufbuild/protobuf/wkt";
import { checkKeys } from "../checks.ts";
import { asStored, fromNewEvent, type NewEvent, type PlainEvent } from "../cloudevents/plain-event.ts";
import type { TypedEvent } from "../cloudevents/typed-event.ts";
import { callHandler } from "../deliveries/call.ts";
import {
  type ConsumeHandler,
  type ConsumeHandlers,
  type Handler,
  type InboxBatchHandler,
  type InboxDelivery,
  toBatchHandler,
  toSingleHandler,
} from "../deliveries/handler.ts";
import type { Lease } from "../deliveries/leases/lease.ts";
import { createTasks, type Task } from "../deliveries/task.ts";
import { judge } from "../deliveries/verdicts.ts";
import { PullDeliveriesResponseSchema } from "../gen/weir/v1/delivery_pb.ts";
import { OUTBOX_KEYS, type OutboxOptions } from "../outbox/checker.ts";
import { createTestOutbox } from "../outbox/test-outbox.ts";
import type { Inbox } from "./inbox.ts";

/** Options of {@link runHandler} and {@link runBatchHandler}. */
export interface RunHandlerOptions<Tx, Events = unknown> extends OutboxOptions<Events> {
  /** The value that the handler receives as `tx`: a transaction that your test rolls back, or a test double. */
  readonly tx?: Tx | undefined;
  /** The value that the handler receives as `isLastAttempt`. Default false. */
  readonly isLastAttempt?: boolean | undefined;
}

/** The result of running a handler in a test. */
export interface HandlerRun<Events = unknown> {
  /** The events that the handler recorded in calls that would have committed, as a consumer would get them. */
  readonly recorded: readonly TypedEvent<Events, PlainEvent>[];
}

/**
 * Runs a handler of `consume`, or a map of handlers, as the option `inbox` would, but without Weir or a database. It
 * rejects with the error that the handler throws, or with a failure that the handler returns. It writes no inbox rows,
 * so no event is skipped as a duplicate.
 *
 * @example
 * ```ts
 * const { recorded } = await runHandler(handlers, { source: "/shop", type: "com.acme.order.placed", data }, { tx, schemas });
 * expect(recorded).toMatchObject([{ type: "com.acme.invoice.created" }]);
 * ```
 */
export async function runHandler<Tx, Events = unknown, Data = unknown>(
  handler:
    | ConsumeHandler<Data, NoInfer<Events>, InboxDelivery<Tx, NoInfer<Events>>>
    | ConsumeHandlers<Data, NoInfer<Events>, InboxDelivery<Tx, NoInfer<Events>>>,
  event: NoInfer<TypedEvent<Events, NewEvent>>,
  options: RunHandlerOptions<Tx, Events> = {},
): Promise<HandlerRun<Events>> {
  const { recorded, failures } = await run(toSingleHandler(handler), [event as NewEvent], options);
  if (failures.length > 0) throw failures[0]!.error;
  return { recorded } as HandlerRun<Events>;
}

/**
 * Like {@link runHandler}, for a handler of `consumeBatch` with an inbox. As in a consumer, the handler is called again
 * after a failure. `failures` lists each event that ultimately fails, with its index in `events`. Changes that the
 * handler makes through `tx` are not rolled back.
 */
export async function runBatchHandler<Tx, Events = unknown, Data = unknown>(
  handler: InboxBatchHandler<Tx, Data, NoInfer<Events>>,
  events: readonly NoInfer<TypedEvent<Events, NewEvent>>[],
  options: RunHandlerOptions<Tx, Events> = {},
): Promise<HandlerRun<Events> & Failures> {
  return (await run(toBatchHandler(handler), events as readonly NewEvent[], options)) as HandlerRun<Events> &
    Failures;
}

interface Failures {
  readonly failures: readonly { readonly index: number; readonly error: unknown }[];
}

async function run(
  handler: Handler,
  events: readonly NewEvent[],
  runOptions: RunHandlerOptions<unknown>,
): Promise<HandlerRun & Failures> {
  checkKeys(runOptions, ["tx", "isLastAttempt", ...OUTBOX_KEYS]);
  const { tx, isLastAttempt = false, ...options } = runOptions;
  const recorded: PlainEvent[] = [];
  const inbox: Inbox = {
    name: "test",
    async run(call, work) {
      const outbox = createTestOutbox(options);
      const records: Promise<string>[] = [];
      function record(event: NewEvent): Promise<string> {
        const recording = outbox.record(tx, event);
        recording.catch(() => {});
        records.push(recording);
        return recording;
      }
      await work({ positions: [...call.events.keys()], tx, record });
      await Promise.all(records);
      recorded.push(...outbox.recorded);
    },
  };
  const tasks = await toTasks(events, isLastAttempt, options);
  const failures: Failures["failures"][number][] = [];
  const batches: (readonly Task[])[] = tasks.length > 0 ? [tasks] : [];
  for (const batch of batches) {
    const result = await callHandler(batch, { handler, inbox, maxLeaseMs: Infinity, client: options });
    const { fail, retry } = judge(batch, result, false);
    for (const [task, error] of fail) failures.push({ index: tasks.indexOf(task), error });
    batches.push(...retry);
  }
  return { recorded, failures: failures.toSorted((a, b) => a.index - b.index) };
}

/** Rejects for an event that `publish` would reject. */
async function toTasks(
  events: readonly NewEvent[],
  lastAttempt: boolean,
  options: OutboxOptions,
): Promise<Task[]> {
  const complete = events.map((event) => ({ id: crypto.randomUUID(), time: new Date(), ...event }));
  const names = await createTestOutbox(options).recordAll(undefined, complete);
  const deliveries = complete.map((event, index) => ({
    name: `subscriptions/test/deliveries/${index + 1}`,
    attempt: 1,
    lastAttempt,
    event: {
      name: names[index]!,
      cloudEvent: asStored(fromNewEvent(event, options)),
      receiveTime: timestampNow(),
    },
  }));
  const { signal } = new AbortController();
  const leases = deliveries.map(() => ({ signal: () => signal }) as Lease);
  return createTasks(create(PullDeliveriesResponseSchema, { deliveries }), leases, options);
}
