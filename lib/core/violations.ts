import { type Violation, type Reason, REASONS, type Result } from "./reason.ts";

/** Violations beyond this many are only counted, so that malformed input cannot produce a huge response. */
export const MAX_VIOLATIONS = 100;

/** Collects the violations of one input. */
export interface ViolationCollector {
  add(field: string, reason: Reason, description: string, metadata?: Readonly<Record<string, string>>): void;
  /** Adds violations that were found elsewhere. `field` replaces the field of each. */
  addAll(violations: readonly Violation[], field?: string): void;
  /** Returns a result's value. If it has none, adds its violations as `addAll` does. */
  take<T>(result: Result<T>, field?: string): T | undefined;
  /** Returns the violations if there are any. Otherwise calls `value` and returns its result. */
  result<T>(value: () => T): Result<T>;
}

/** Creates an empty collector. */
export function createViolationCollector(): ViolationCollector {
  const kept: Violation[] = [];
  let omitted = 0;
  const add: ViolationCollector["add"] = (field, reason, description, metadata) => {
    if (kept.length >= MAX_VIOLATIONS) omitted += 1;
    else kept.push({ field: printable(field), reason, description, ...(metadata && { metadata }) });
  };
  const addAll: ViolationCollector["addAll"] = (violations, field) => {
    for (const each of violations) add(field ?? each.field, each.reason, each.description, each.metadata);
  };
  return {
    add,
    addAll,
    take(result, field) {
      if (result.ok) return result.value;
      addAll(result.violations, field);
      return undefined;
    },
    result(value) {
      const [first, ...rest] = kept;
      if (first === undefined) return { ok: true, value: value() };
      if (omitted > 0)
        rest.push({
          field: "",
          reason: first.reason,
          description: `${omitted} more violations were omitted.`,
        });
      return { ok: false, violations: [first, ...rest] };
    },
  };
}

/** Returns a failed result with one violation. */
export function reject(
  field: string,
  reason: Reason,
  description: string,
  metadata?: Readonly<Record<string, string>>,
): Result<never> {
  return { ok: false, violations: [{ field, reason, description, ...(metadata && { metadata }) }] };
}

/** Returns the failed result for a batch with too many events. */
export function tooManyEvents(events: number, limit: number): Result<never> {
  const description = `The batch has ${events} events; the limit is ${limit}.`;
  const metadata = { limit: String(limit), actual: String(events), unit: "events" };
  return reject("", "TOO_LARGE", description, metadata);
}

/** Quotes, escapes and truncates text for use in a message. Never pass it a payload. */
export function quote(text: string): string {
  return JSON.stringify(shorten(text));
}

// The sender may have chosen the field name, and it ends up in logs, headers and database columns.
function printable(text: string): string {
  return shorten(text).replace(/\p{Cc}/gu, "\ufffd");
}

/** Cuts a text off after `length` characters, for an error message. */
export function shorten(text: string, length: number = 60): string {
  return (text.length <= length ? text : `${text.slice(0, length)}…`).toWellFormed();
}

/** gRPC sends an error's message in trailers, whose size its clients limit. */
const MAX_MESSAGE_LENGTH = 300;

/** What one error says about all violations of an input. */
export interface ViolationSummary {
  readonly reason: Reason;
  readonly message: string;
  readonly violations: readonly Violation[];
  readonly metadata?: Readonly<Record<string, string>>;
}

/**
 * Sums up violations, whose fields `path` maps to their full paths. The reason comes from the violation that is first in
 * REASONS, so an event that is both malformed and too large is MALFORMED.
 */
export function summarizeViolations(
  violations: readonly [Violation, ...Violation[]],
  path: (field: string) => string,
): ViolationSummary {
  const located = violations.map((violation) => ({ ...violation, field: path(violation.field) }));
  const primary = located.reduce((a, b) => (REASONS.indexOf(b.reason) < REASONS.indexOf(a.reason) ? b : a));
  const parts: string[] = [];
  for (const { field, description } of located.slice(0, 3)) {
    const text = field === "" ? description : `${field}: ${description}`;
    if (parts.length > 0 && parts.join("; ").length + text.length > MAX_MESSAGE_LENGTH) break;
    parts.push(text);
  }
  if (located.length > parts.length) parts.push(`and ${String(located.length - parts.length)} more`);
  return {
    reason: primary.reason,
    message: parts.reduce((text, part) => `${text.replace(/\.$/, "")}; ${part}`),
    violations: located,
    ...(primary.metadata && { metadata: primary.metadata }),
  };
}
