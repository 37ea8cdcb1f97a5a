import { type Violation, type Reason, type Result } from "./reason.ts";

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

function shorten(text: string): string {
  return (text.length <= 60 ? text : `${text.slice(0, 60)}…`).toWellFormed();
}
