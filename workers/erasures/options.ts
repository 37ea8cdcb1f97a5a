import { type Admin } from "#event-log/log.ts";
import { type Topic } from "#event-log/topics.ts";
import { type OutboxDatabase } from "#postgres/outbox/database.ts";

import { type WorkerContext } from "../context.ts";

/** What the steps of an erasure need. */
export interface ErasureOptions extends Pick<WorkerContext, "db" | "store" | "log" | "checkForLosses"> {
  readonly admin: Admin;
  /** The consumer group that stores events, and its topic. */
  readonly group: string;
  readonly topic: string;
  /** That topic, and the dead-letter topic. */
  readonly events: Topic;
  readonly letters: Topic;
  /** The outboxes that this worker knows, by id. */
  readonly outboxes: ReadonlyMap<string, OutboxDatabase>;
}
