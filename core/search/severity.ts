import { type CloudEvent } from "../event.ts";

/** OpenTelemetry's severity names. Each covers four numbers, from TRACE (1 to 4) to FATAL (21 to 24). */
export const SEVERITY_NAMES: readonly string[] = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"];
const NUMBER = /^(?:[1-9]|1[0-9]|2[0-4])$/;
const NAME = /^(TRACE|DEBUG|INFO|WARN|ERROR|FATAL)([2-4]?)$/i;

/**
 * An event's OpenTelemetry severity number, 1 to 24. It comes from the `severitynumber` extension, or else from a short
 * name in `severitytext` (TRACE, TRACE2 … FATAL4, ignoring case). Returns undefined if neither is recognised; the event
 * keeps such values.
 */
export function severityOf(event: CloudEvent): number | undefined {
  const number = event.extensions.get("severitynumber");
  if (number !== undefined && NUMBER.test(number)) return Number(number);
  const name = event.extensions.get("severitytext");
  const match = name === undefined ? null : NAME.exec(name);
  return match === null
    ? undefined
    : SEVERITY_NAMES.indexOf(match[1]!.toUpperCase()) * 4 + Number(match[2] || 1);
}
