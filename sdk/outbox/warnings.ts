import { DEFAULT_LIMITS } from "../../lib/core/cloudevents/admission.ts";
import { admitRecordedEvent, HIGHEST_LIMITS } from "../../lib/core/outbox/recorded-event.ts";
import { quote } from "../../lib/core/violations.ts";
import { EVENT_KEYS } from "../cloudevents/plain-event.ts";
import type { NewEntry } from "./statements.ts";

const MAX_WARNINGS = 1_000;
const warned = new Set<string>();

/** Logs each key of an event that is not recorded, once in a process. */
export function warnOfDroppedKeys(event: object): void {
  for (const [key, value] of Object.entries(event)) {
    if (value === undefined || EVENT_KEYS.includes(key)) continue;
    warnOnce(
      [key],
      `recordEvent drops the unknown key ${quote(key)}. Remove it, or move it into extensions with a lower-case name.`,
    );
  }
}

/** Logs why a relay would reject an entry, once for each type and problem. */
export function warnIfPoisoned(entry: NewEntry): void {
  // The database fills in a valid id and time.
  const recorded = { ...entry, id: entry.id ?? "id", time: entry.time ?? "2000-01-01T00:00:00Z" };
  const byDefault = admitRecordedEvent(recorded, DEFAULT_LIMITS);
  if (byDefault.ok) return;
  const atBest = admitRecordedEvent(recorded, HIGHEST_LIMITS);
  const unless = atBest.ok ? ", unless your Weir has higher limits than the defaults" : "";
  for (const { field, reason, description } of (atBest.ok ? byDefault : atBest).violations)
    warnOnce(
      [entry.type, field, reason, unless],
      `an event of type ${quote(entry.type)} will be set aside as poisoned${unless}. ${description}`,
    );
}

function warnOnce(identity: readonly string[], message: string): void {
  const key = JSON.stringify(identity);
  if (warned.has(key) || warned.size >= MAX_WARNINGS) return;
  warned.add(key);
  // oxlint-disable-next-line no-console -- It is the only log that every runtime has.
  console.warn(`Weir: ${message} Use createOutbox to reject such events before the commit.`);
}
