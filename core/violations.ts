import { type Violation, type Reason, type Result } from "./reason.ts";

/** How many faults of one input are kept one by one; the others are counted. Hostile input must not make a huge answer. */
export const MAX_VIOLATIONS = 100;

/** Gathers the faults of one input. */
export interface ViolationCollector {
  /** Notes one fault. */
  add(field: string, reason: Reason, description: string, metadata?: Readonly<Record<string, string>>): void;
  /** The value where nothing was noted, else every fault; the value is only made where there is none. */
  result<T>(value: () => T): Result<T>;
}

/** An empty gathering of faults. */
export function createViolationCollector(): ViolationCollector {
  const kept: Violation[] = [];
  let omitted = 0;
  return {
    add(field, reason, description, metadata) {
      if (kept.length >= MAX_VIOLATIONS) omitted += 1;
      else kept.push({ field: printable(field), reason, description, ...(metadata && { metadata }) });
    },
    result(value) {
      const [first, ...rest] = kept;
      if (first === undefined) return { ok: true, value: value() };
      if (omitted > 0)
        rest.push({ field: "", reason: first.reason, description: `${omitted} further faults.` });
      return { ok: false, violations: [first, ...rest] };
    },
  };
}

/** A refusal for one fault. */
export function reject(
  field: string,
  reason: Reason,
  description: string,
  metadata?: Readonly<Record<string, string>>,
): Result<never> {
  return { ok: false, violations: [{ field, reason, description, ...(metadata && { metadata }) }] };
}

/** The refusal of a batch for its number of events. */
export function tooManyEvents(events: number, limit: number): Result<never> {
  const description = `The batch has ${events} events; at most ${limit} are taken.`;
  const metadata = { limit: String(limit), actual: String(events), unit: "events" };
  return reject("", "TOO_LARGE", description, metadata);
}

/** A text in quotes for a message: escaped, and cut where it is long. Never give it a payload. */
export function quote(text: string): string {
  return JSON.stringify(shorten(text));
}

// A field may be a name that the sender made up; it goes to logs, headers and database columns.
function printable(text: string): string {
  return shorten(text).replace(/\p{Cc}/gu, "\ufffd");
}

function shorten(text: string): string {
  return (text.length <= 60 ? text : `${text.slice(0, 60)}…`).toWellFormed();
}
