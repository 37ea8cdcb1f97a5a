import { type AcceptedEvent } from "./event.ts";

/**
 * The principal of the events that Weir publishes itself. No sender can choose it: a token with this subject is
 * rejected, a relayed event has its outbox's name, and a replay keeps the principal of the original record.
 */
export const WEIR_PRINCIPAL = "weir:system";

/** Whether Weir published the event itself. Its type and source prove nothing, because anyone may send those. */
export function isOwnEvent({ principal }: Pick<AcceptedEvent, "principal">): boolean {
  return principal === WEIR_PRINCIPAL;
}
