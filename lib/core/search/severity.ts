import { type CloudEvent } from "../event.ts";

/** OpenTelemetry's severity names. Each covers four numbers, from TRACE (1 to 4) to FATAL (21 to 24). */
export const SEVERITY_NAMES: readonly string[] = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"];
const NUMBER = /^(?:[1-9]|1[0-9]|2[0-4])$/;
const BY_SHORT_NAME: ReadonlyMap<string, number> = new Map(
  SEVERITY_NAMES.flatMap((name) => ["", "2", "3", "4"].map((suffix) => name.toLowerCase() + suffix)).map(
    (name, index) => [name, index + 1],
  ),
);

/**
 * An event's OpenTelemetry severity number, 1 to 24. It comes from the `severitynumber` extension, or else from a short
 * name in `severitytext` (TRACE, TRACE2 … FATAL4, ignoring case). Returns undefined if neither is recognised; the event
 * keeps such values.
 */
export function severityOf(event: CloudEvent): number | undefined {
  const number = event.extensions.get("severitynumber");
  if (number !== undefined && NUMBER.test(number)) return Number(number);
  const name = event.extensions.get("severitytext");
  return name === undefined ? undefined : BY_SHORT_NAME.get(name.toLowerCase());
}
