import { DEAD_LETTER_REASONS } from "#core/dead-letters/dead-letter.ts";
import { type DeadLetterIdentity, parseDeadLetterName } from "#core/dead-letters/name.ts";
import { quote } from "#core/violations.ts";
import { decodePageToken, encodePageToken, pageTokenViolations } from "#core/search/page-token.ts";
import { type Violation } from "#core/reason.ts";
import {
  DEAD_LETTER_FIELDS,
  type DeadLetterCursor,
  type DeadLetterSelection,
} from "#postgres/dead-letters/dead-letters.ts";
import { failureOf, toConnectError } from "../rpc/errors.ts";
import { readFilter } from "../rpc/fields/filter.ts";

/** The dead letters that a request selects, and the page tokens tied to that selection. */
export interface Selection {
  readonly value: Pick<DeadLetterSelection, "order" | "reason" | "filter" | "now" | "after">;
  /** The filter in its canonical form. */
  readonly canonical: string;
  /** The page token that resumes after a dead letter, or "" for undefined. */
  tokenAfter(this: void, letter: DeadLetterCursor | undefined): string;
  readonly violations: readonly Violation[];
}

/** Parses the selection fields of a request. `value` is valid only if there are no violations. */
export function readSelection({
  filter,
  reason,
  pageToken,
  order,
  unresolved = false,
}: {
  readonly filter: string;
  readonly reason: string;
  readonly pageToken: string;
  readonly order: DeadLetterSelection["order"];
  /** Ties page tokens to a request for unresolved dead letters only. */
  readonly unresolved?: boolean;
}): Selection {
  const parsed = readFilter(filter, DEAD_LETTER_FIELDS);
  const violations: Violation[] = parsed.ok ? [] : [...parsed.violations];
  if (reason !== "" && !DEAD_LETTER_REASONS.some((each) => each === reason)) {
    const description = `${quote(reason)} is not a dead-letter reason. Use one of ${DEAD_LETTER_REASONS.join(", ")}, or leave it empty.`;
    violations.push({ field: "reason", reason: "INVALID_REQUEST", description });
  }
  const canonical = parsed.ok ? parsed.value.canonical : "";
  const query = {
    filter: canonical,
    order: `${unresolved ? "unresolved " : ""}dead letters, ${order} first, ${reason}`,
  };
  // With an invalid filter, only the token's format can be checked.
  if (!parsed.ok && pageToken !== "") violations.push(...pageTokenViolations(pageToken));
  const after = parsed.ok && pageToken !== "" ? decodePageToken(pageToken, query) : undefined;
  if (after?.ok === false) violations.push(...after.violations);
  const token = after?.ok ? after.value : undefined;
  const now = token?.requestedAt ?? Date.now();
  const cursor: DeadLetterCursor | undefined = token && { ...token, topic: token.topic ?? "" };
  const value = {
    order,
    reason: reason === "" ? undefined : reason,
    filter: parsed.ok ? parsed.value.filter : undefined,
    now,
    after: cursor,
  };
  const tokenAfter = (letter: DeadLetterCursor | undefined): string =>
    letter === undefined ? "" : encodePageToken({ ...letter, requestedAt: now }, query);
  return { value, canonical, tokenAfter, violations };
}

/** @throws ConnectError with all the violations, if there are any. */
export function rejectViolations(violations: readonly Violation[]): void {
  const [first, ...rest] = violations;
  if (first !== undefined) throw toConnectError(failureOf([first, ...rest]));
}

/** The maximum number of names in one request. */
const MAX_NAMES = 200;

/** Parses dead-letter names and collects every violation. */
export function readNames(names: readonly string[]): {
  readonly value: readonly DeadLetterIdentity[];
  readonly violations: readonly Violation[];
} {
  const parsed = names.slice(0, MAX_NAMES).map((name, index) => ({
    result: parseDeadLetterName(name),
    field: `names[${index}]`,
  }));
  const violations: Violation[] = parsed.flatMap(({ result, field }) =>
    result.ok ? [] : result.violations.map((violation) => ({ ...violation, field })),
  );
  if (names.length > MAX_NAMES) {
    const description = `There are ${names.length} names; the limit is ${MAX_NAMES}.`;
    const metadata = { limit: String(MAX_NAMES), actual: String(names.length), unit: "names" };
    violations.push({ field: "names", reason: "TOO_LARGE", description, metadata });
  }
  const value = parsed.flatMap(({ result }) => (result.ok ? [result.value] : []));
  return { value, violations };
}
