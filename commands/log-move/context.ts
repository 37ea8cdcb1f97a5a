import { type EventLog } from "#event-log/log.ts";
import { type Database } from "#postgres/db/pool.ts";
import { weirCommand } from "#runtime/installation.ts";
import { type Logger } from "#runtime/log.ts";
import { type ProducerConfig } from "#runtime/settings/event-log/producer.ts";

/** What `weir log move` works with. */
export interface MoveContext {
  /** Has one connection for the move's transaction, and one for reading beside it. */
  readonly db: Database;
  /** The log in PostgreSQL. */
  readonly from: EventLog;
  /** The log in Kafka. */
  readonly to: EventLog;
  /** The consumer group that stores events. */
  readonly group: string;
  readonly producer: ProducerConfig;
  readonly log: Logger;
  /** Prints for the operator. */
  readonly say: (text: string) => void;
}

/** A `weir` command, for a message. */
export function command(args: string): string {
  return `\`${weirCommand(args)}\``;
}

/** A number with its noun, such as "1 record" or "2,000 records". */
export function countOf(count: number | bigint, noun: string): string {
  return `${count.toLocaleString("en-US")} ${noun}${Number(count) === 1 ? "" : "s"}`;
}
