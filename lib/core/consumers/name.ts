import { asciiSet, consistsOf, LETTERS_AND_DIGITS } from "../encoding/ascii.ts";
import { reject } from "../violations.ts";
import { percentDecode, percentEncode, UNRESERVED } from "../encoding/percent.ts";
import { type Result } from "../reason.ts";

const ENCODED = asciiSet(`${LETTERS_AND_DIGITS}-._~%`);
const PREFIX = "consumers/";

/** For a caller who took the consumer groups for the consumers of a subscription. */
export const NOT_A_SUBSCRIPTION =
  "Consumer groups are Weir's own workers, which store events. For a subscription, call GetSubscription, PauseSubscription, ResumeSubscription or RecoverDeliveries.";

/** Returns the resource name `consumers/{group}`, with the group percent-encoded as in event names. */
export function formatConsumerName(group: string): string {
  return `${PREFIX}${percentEncode(group, UNRESERVED)}`;
}

/** Returns the group in a resource name, or an INVALID_NAME violation on the field "name". */
export function parseConsumerName(name: string): Result<string> {
  const part = name.startsWith(PREFIX) ? name.slice(PREFIX.length) : "";
  const group = consistsOf(part, ENCODED) ? percentDecode(part) : undefined;
  // PostgreSQL text cannot contain NUL, so no group has one.
  if (group === undefined || group === "" || group.includes("\0"))
    return reject(
      "name",
      "INVALID_NAME",
      `A consumer group's name must have the form consumers/{group}, as returned by ListConsumers. ${NOT_A_SUBSCRIPTION}`,
    );
  return { ok: true, value: group };
}
