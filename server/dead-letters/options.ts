import { type ReplayOptions } from "#event-log/dead-letters/replay.ts";
import { type Producer } from "#event-log/log.ts";
import { type Logger } from "#runtime/log.ts";
import { type AdminLimiter } from "../rpc/admin-limiter.ts";

/** What the methods of DeadLetterAdminService work with. */
export interface DeadLetterOptions extends ReplayOptions {
  /** Publishes to the events topic. */
  readonly producer: Producer;
  /** How long one call may scan the index, in milliseconds. */
  readonly scanMs: number;
  readonly withPermit: AdminLimiter;
  readonly log: Logger;
}
