import { DEFAULT_LIMITS } from "../../lib/core/cloudevents/admission.ts";
import { admitRecordedEvent, HIGHEST_LIMITS } from "../../lib/core/outbox/recorded-event.ts";
import { quote } from "../../lib/core/violations.ts";
import { EVENT_KEYS } from "../cloudevents/cloud-event.ts";
import { type LoggerOptions, warnOnce } from "../logger.ts";
import type { NewEntry } from "./statements.ts";

/** Logs each key of an event that is not recorded, once. */
export function warnOfDroppedKeys(event: object, options: LoggerOptions = {}): void {
  for (const [key, value] of Object.entries(event)) {
    if (value === undefined || EVENT_KEYS.includes(key)) continue;
    warn(
      options,
      [key],
      `recordEvent drops the unknown key ${quote(key)}. Remove it, or move it into extensions with a lower-case name.`,
    );
  }
}

/** Logs why a relay would reject an entry, once for each type and problem. */
export function warnIfPoisoned(entry: NewEntry, options: LoggerOptions = {}): void {
  // The database fills in a valid id and time.
  const recorded = { ...entry, id: entry.id ?? "id", time: entry.time ?? "2000-01-01T00:00:00Z" };
  const byDefault = admitRecordedEvent(recorded, DEFAULT_LIMITS);
  if (byDefault.ok) return;
  const atBest = admitRecordedEvent(recorded, HIGHEST_LIMITS);
  const unless = atBest.ok ? ", unless your Weir has higher limits than the defaults" : "";
  for (const { field, reason, description } of (atBest.ok ? byDefault : atBest).violations)
    warn(
      options,
      [entry.type, field, reason, unless],
      `an event of type ${quote(entry.type)} will be set aside as poisoned${unless}. ${description}`,
    );
}

function warn(options: LoggerOptions, identity: readonly string[], message: string): void {
  const advice = "Use createOutbox to reject such events before the commit.";
  warnOnce(options, `${message} ${advice}`, JSON.stringify(identity));
}
