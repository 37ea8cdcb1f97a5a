import { DEAD_LETTER_REASONS } from "#core/dead-letters/dead-letter.ts";
import { type DeadLetterIdentity, parseDeadLetterName } from "#core/dead-letters/name.ts";
import { quote } from "#core/violations.ts";
import { encodePageToken } from "#core/search/page-token.ts";
import { selectForReplay } from "#event-log/dead-letters/replay.ts";
import {
  DEAD_LETTER_FIELDS,
  type DeadLetterCursor,
  type DeadLetterSelection,
} from "#postgres/dead-letters/dead-letters.ts";
import { type DeadLetterOptions } from "./options.ts";
import { type RequestFields } from "../rpc/fields/fields.ts";
import { readFilter } from "../rpc/fields/filter.ts";
import { readCursor } from "../rpc/fields/pages.ts";

/** The dead letters that a request selects, and the page tokens tied to that selection. */
export interface Selection {
  readonly value: Pick<DeadLetterSelection, "order" | "reason" | "filter" | "now" | "after">;
  /** The filter in its canonical form. */
  readonly canonical: string;
  /** The page token that resumes after a dead letter, or "" for undefined. */
  tokenAfter(this: void, letter: DeadLetterCursor | undefined): string;
}

/** The fields of a request that select dead letters. */
interface SelectionFields {
  readonly filter: string;
  readonly reason: string;
  readonly pageToken?: string;
  /** Ties page tokens to a request for unresolved dead letters only. */
  readonly unresolved?: boolean;
}

/** Reads which dead letters a request selects. */
export function readSelection(
  { filter, reason, pageToken = "", unresolved }: SelectionFields,
  order: DeadLetterSelection["order"],
  fields: RequestFields,
): Selection {
  const parsed = fields.take(readFilter(filter, DEAD_LETTER_FIELDS));
  if (reason !== "" && !DEAD_LETTER_REASONS.some((each) => each === reason)) {
    const description = `${quote(reason)} is not a dead-letter reason. Use one of ${DEAD_LETTER_REASONS.join(", ")}, or leave it empty.`;
    fields.check("reason", description);
  }
  const canonical = parsed?.canonical ?? "";
  const query = {
    filter: canonical,
    order: `${unresolved ? "unresolved " : ""}dead letters, ${order} first, ${reason}`,
  };
  const cursor = readCursor(pageToken, parsed && query, fields);
  const now = cursor?.requestedAt ?? Date.now();
  const after = cursor && { ...cursor, topic: cursor.topic ?? "" };
  return {
    value: { order, reason: reason || undefined, filter: parsed?.filter, now, after },
    canonical,
    tokenAfter: (letter) => (letter ? encodePageToken({ ...letter, requestedAt: now }, query) : ""),
  };
}

/** The warning for a replay or a redrive that leaves out conflicts which its filter matches, if it does. */
export async function warnOfConflicts(options: DeadLetterOptions, { value }: Selection): Promise<string[]> {
  if (value.reason !== undefined) return [];
  const until = performance.now() + options.scanMs / 4;
  const found = await selectForReplay(options, { ...value, reason: "CONFLICT", limit: 1, until });
  if (found.deadLetters.length === 0 && !found.truncated) return [];
  return [
    "Conflicts are left out, because their replay makes new events. To replay them, repeat the call with the reason CONFLICT (--reason CONFLICT).",
  ];
}

/** The maximum number of names in one request. */
const MAX_NAMES = 200;

/** Reads the field `names`. */
export function readNames(names: readonly string[], fields: RequestFields): readonly DeadLetterIdentity[] {
  const identities = names
    .slice(0, MAX_NAMES)
    .flatMap((name, index) => fields.take(parseDeadLetterName(name), `names[${index}]`) ?? []);
  if (names.length > MAX_NAMES) {
    const metadata = { limit: String(MAX_NAMES), actual: String(names.length), unit: "names" };
    fields.add("names", "TOO_LARGE", `There are ${names.length} names; the limit is ${MAX_NAMES}.`, metadata);
  }
  return identities;
}
