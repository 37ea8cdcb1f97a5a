import { type CloudEvent, type StoredEvent } from "../event.ts";

/** OpenTelemetry's severity names. Each covers four numbers, from TRACE (1 to 4) to FATAL (21 to 24). */
export const SEVERITY_NAMES: readonly string[] = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"];
const NUMBER = /^(?:[1-9]|1[0-9]|2[0-4])$/;
const BY_SHORT_NAME: ReadonlyMap<string, number> = new Map(
  SEVERITY_NAMES.flatMap((name) => ["", "2", "3", "4"].map((suffix) => name.toLowerCase() + suffix)).map(
    (name, index) => [name, index + 1],
  ),
);

/**
 * The other levels in "Appendix B: SeverityNumber example mappings" of OpenTelemetry's log data model, with syslog's own
 * keywords. The appendix has "Critical" twice. Python and .NET write that word for their highest level, and syslog writes "crit".
 */
const BY_LEVEL: ReadonlyMap<string, number> = new Map(
  Object.entries({
    finest: 1,
    finer: 5,
    verbose: 5,
    fine: 6,
    config: 7,
    information: 9,
    informational: 9,
    notice: 10,
    warning: 13,
    err: 17,
    severe: 17,
    crit: 18,
    dpanic: 18,
    alert: 19,
    panic: 19,
    critical: 21,
    emerg: 21,
    emergency: 21,
  }),
);

/** The severity number of a short name (TRACE, TRACE2 … FATAL4) or of a common log level, ignoring case. */
export function severityOfLevel(level: string): number | undefined {
  const name = level.toLowerCase();
  return BY_SHORT_NAME.get(name) ?? BY_LEVEL.get(name);
}

/** The name of the range that has a severity number. */
export function severityNameOf(severity: number | undefined): string | undefined {
  return SEVERITY_NAMES[Math.ceil((severity ?? 0) / 4) - 1];
}

/**
 * The OpenTelemetry severity number, 1 to 24, with which a new event is stored. It comes from the `severitynumber`
 * extension, or else from the level in `severitytext`. Returns undefined if neither is recognised; the event keeps such values.
 */
export function severityOf({ extensions }: Pick<CloudEvent, "extensions">): number | undefined {
  const number = extensions.get("severitynumber");
  if (number !== undefined && NUMBER.test(number)) return Number(number);
  const level = extensions.get("severitytext");
  return level === undefined ? undefined : severityOfLevel(level);
}

/** Whether an event gets its severity from a level that is not one of OpenTelemetry's short names. */
export function hasSeverityByLevel({ extensions }: Pick<CloudEvent, "extensions">): boolean {
  const level = extensions.get("severitytext");
  if (level === undefined || !BY_LEVEL.has(level.toLowerCase())) return false;
  return !NUMBER.test(extensions.get("severitynumber") ?? "");
}

/** The severity with which an event was stored. Every reader must use it, to agree with the store's indexes and counts. */
export function storedSeverityOf(
  stored: Pick<StoredEvent, "hasNoSeverity"> & { readonly event: Pick<CloudEvent, "extensions"> },
): number | undefined {
  return stored.hasNoSeverity ? undefined : severityOf(stored.event);
}
