import { asciiSet, consistsOf, LETTERS_AND_DIGITS } from "../encoding/ascii.ts";
import { type LogPosition } from "../event.ts";
import { reject } from "../violations.ts";
import { percentDecode, percentEncode, UNRESERVED } from "../encoding/percent.ts";
import { type Result } from "../reason.ts";

const ENCODED = asciiSet(`${LETTERS_AND_DIGITS}-._~%`);
const MAX_PARTITION = 2 ** 31 - 1;
const MAX_OFFSET = 2n ** 63n - 1n;

/** Identifies a dead letter by the position of the failed record and the group that failed to store it. */
export interface DeadLetterIdentity extends LogPosition {
  /** The consumer group; "" for a foreign record in the dead-letter topic. */
  readonly group: string;
}

/**
 * Returns the resource name `deadLetters/{group}:{topic}:{partition}:{offset}`, with the group and topic
 * percent-encoded as in event names.
 */
export function formatDeadLetterName({ group, topic, partition, offset }: DeadLetterIdentity): string {
  const parts = [percentEncode(group, UNRESERVED), percentEncode(topic, UNRESERVED), partition, offset];
  return `deadLetters/${parts.join(":")}`;
}

/** Parses a resource name, or returns an INVALID_NAME violation on the field "name". */
export function parseDeadLetterName(name: string): Result<DeadLetterIdentity> {
  const parts = name.startsWith("deadLetters/") ? name.slice("deadLetters/".length).split(":", 5) : [];
  const [group, topic] = parts.slice(0, 2).map((part) => {
    const text = consistsOf(part, ENCODED) ? percentDecode(part) : undefined;
    // PostgreSQL text cannot contain NUL, so no name has one.
    return text?.includes("\0") === true ? undefined : text;
  });
  const [partition, offset] = parts
    .slice(2)
    .map((part) => (/^(0|[1-9]\d{0,18})$/.test(part) ? BigInt(part) : undefined));
  if (
    parts.length !== 4 ||
    group === undefined ||
    !topic ||
    partition === undefined ||
    partition > MAX_PARTITION ||
    offset === undefined ||
    offset > MAX_OFFSET
  ) {
    return reject(
      "name",
      "INVALID_NAME",
      "A dead letter's name must have the form deadLetters/{group}:{topic}:{partition}:{offset}, as returned by ListDeadLetters.",
    );
  }
  return { ok: true, value: { group, topic, partition: Number(partition), offset } };
}
