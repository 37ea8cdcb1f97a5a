import { InvalidArgumentError } from "commander";

import { withoutControls } from "../output/control-characters.ts";

/** Checks that a time zone is an IANA name or a UTC offset, and returns it. An abbreviation such as BST is neither. */
export function parseTimeZone(name: string): string {
  try {
    // Temporal's other functions would also take a whole timestamp as a time zone.
    return new Temporal.ZonedDateTime(0n, name).timeZoneId;
  } catch {
    throw new InvalidArgumentError(
      `Unknown time zone "${withoutControls(name)}". Use a name such as UTC or Europe/Berlin, or an offset such as +02:00.`,
    );
  }
}
