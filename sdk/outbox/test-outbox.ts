import type { CloudEvent } from "../../lib/core/event.ts";
import type { PlainEvent } from "../cloudevents/plain-event.ts";
import type { TypedEvent } from "../cloudevents/typed-event.ts";
import { parseData } from "../schemas/data.ts";
import { plainEventOf } from "../webhook/content.ts";
import { createChecker, type OutboxOptions } from "./checker.ts";
import type { Outbox } from "./create-outbox.ts";

/** An outbox for unit tests. It ignores the transaction, which can be any value. */
export interface TestOutbox<Events = unknown> extends Outbox<Events, unknown> {
  /** The events in call order, as a consumer would get them. A rollback does not remove them. */
  readonly recorded: readonly TypedEvent<Events, PlainEvent>[];
}

/**
 * Creates an outbox that needs no database. It checks events as `createOutbox` does, and adds them to `recorded`.
 *
 * @example
 * ```ts
 * const outbox = createTestOutbox({ schemas });
 * await placeOrder(db, outbox, { amount: 120 });
 * expect(outbox.recorded).toMatchObject([{ type: "com.acme.order.placed", data: { amount: 120 } }]);
 * ```
 */
export function createTestOutbox<Events = unknown>(options?: OutboxOptions<Events>): TestOutbox<Events>;
export function createTestOutbox(options: OutboxOptions = {}): TestOutbox {
  const checker = createChecker(options);
  const recorded: PlainEvent[] = [];
  function add(checked: CloudEvent): string {
    const event = { ...plainEventOf(checked), receiveTime: new Date().toISOString() };
    recorded.push(parseData(event, options));
    return event.name;
  }
  return {
    recorded,
    record: async (_tx, event) => add(checker.check(event)),
    recordAll: async (_tx, events) => checker.checkAll(events).map(add),
  };
}
