import { severityOfLevel } from "#core/search/severity.ts";

/** Whether an event with this `severitytext` gets a severity. */
export function isKnownLevel(level: string): boolean {
  return severityOfLevel(level) !== undefined;
}
