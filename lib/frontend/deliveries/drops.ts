import { type DropCount } from "#core/deliveries/drop-limit.ts";
import { plural } from "../amounts.ts";

/** A count in words, such as "3 unfinished deliveries". */
export function describeDropCount({ count, isCapped }: DropCount): string {
  return `${isCapped ? "more than " : ""}${plural(count, "unfinished delivery", "unfinished deliveries")}`;
}

/** What to tell a user who is about to lower a subscription's maximum age. */
export function describeExpired(expired: DropCount): string {
  return `The lower maximum age makes ${describeDropCount(expired)} fail as EXPIRED.`;
}
