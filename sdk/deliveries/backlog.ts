import { type Subscription } from "../gen/weir/v1/subscription_pb.ts";
import { shellQuote } from "../shell.ts";

// What the CLI and the console both say about a backlog.

/** What the failure reason EXPIRED means. */
export const WHY_EXPIRED =
  "It waited longer than its subscription's maximum age, or than Weir keeps any delivery waiting.";

/** Comes before {@link cancelUnmatchedCommand}. */
export const BACKLOG_STAYS =
  "The backlog stays, because a filter applies only to new events. To cancel the deliveries that no longer match, run:";

/** Whether a subscription's backlog may have deliveries that a new filter does not match. */
export function mayLeaveUnmatched(before: Pick<Subscription, "filter" | "health">, filter: string): boolean {
  return Boolean(before.health?.backlog) && ![before.filter.trim(), ""].includes(filter.trim());
}

/** The command, for a POSIX shell, that cancels a subscription's unfinished deliveries that a filter does not match. */
export function cancelUnmatchedCommand(name: string, filter: string): string {
  return `weir deliveries cancel ${shellWord(name)} --filter ${shellWord(`NOT (${filter.trim()})`)}`;
}

function shellWord(text: string): string {
  return /^[\w/-]+$/.test(text) ? text : shellQuote(text);
}
