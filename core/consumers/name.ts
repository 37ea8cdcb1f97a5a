import { asciiSet, consistsOf, LETTERS_AND_DIGITS } from "../encoding/ascii.ts";
import { reject } from "../violations.ts";
import { percentDecode, percentEncode, UNRESERVED } from "../encoding/percent.ts";
import { type Result } from "../reason.ts";

const ENCODED = asciiSet(`${LETTERS_AND_DIGITS}-._~%`);
const PREFIX = "consumers/";

/** The resource name of a consumer group: `consumers/{group}`, the group percent-encoded as in the name of an event. */
export function formatConsumerName(group: string): string {
  return `${PREFIX}${percentEncode(group, UNRESERVED)}`;
}

/** The group that a resource name is of. Refused with INVALID_NAME, field "name". */
export function parseConsumerName(name: string): Result<string> {
  const part = name.startsWith(PREFIX) ? name.slice(PREFIX.length) : "";
  const group = consistsOf(part, ENCODED) ? percentDecode(part) : undefined;
  // PostgreSQL has no text with a NUL, and no group has one either.
  if (group === undefined || group === "" || group.includes("\0"))
    return reject(
      "name",
      "INVALID_NAME",
      "A consumer group's name is consumers/{group}, as ListConsumers gives it.",
    );
  return { ok: true, value: group };
}
