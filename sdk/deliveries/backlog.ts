import { type Subscription } from "../gen/weir/v1/subscription_pb.ts";
import { shellQuote } from "../shell.ts";

// What the CLI and the console both say about a backlog.

/** What the failure reason EXPIRED means. */
export const WHY_EXPIRED =
  "It waited longer than its subscription's maximum age, or than Weir keeps any delivery waiting.";

/** Comes before {@link cancelUnmatchedCommand}. */
export const BACKLOG_STAYS =
  "The backlog stays, because a filter applies only to new events. If the new filter excludes some of its deliveries and you want to cancel those, run:";

/** Why an undo can queue fewer deliveries than were cancelled. */
export const UNDO_SKIPS =
  "An undo skips events that the subscription's filter no longer matches. To get those back, widen that filter first.";

/** Whether a subscription's backlog may have deliveries that a new filter does not match. */
export function mayLeaveUnmatched(before: Pick<Subscription, "filter" | "health">, filter: string): boolean {
  return Boolean(before.health?.backlog) && ![before.filter.trim(), ""].includes(filter.trim());
}

/** The command, for a POSIX shell, that cancels a subscription's unfinished deliveries that a filter does not match. */
export function cancelUnmatchedCommand(name: string, filter: string): string {
  return `weir deliveries cancel ${shellWord(name)} --filter ${shellWord(`NOT (${filter.trim()})`)}`;
}

/** The filter with which to undo a cancellation: its own, or "" if that may have a relative time, which has moved since. */
export function undoFilterOf({ filter }: { readonly filter: string }): string {
  return /\bnow\b/i.test(filter) ? "" : filter;
}

function shellWord(text: string): string {
  return /^[\w/-]+$/.test(text) ? text : shellQuote(text);
}
