/** A time zone as a result names it, and as the server knows it. */
export interface TimeZone {
  readonly name: string;
  readonly id: string;
}

/** The forms of TZ that have a fixed offset in JavaScript, but no name: a path, or a POSIX offset such as "JST-9". */
const UNNAMED_ZONE = /^\/|^[a-z]+[+-]?\d+$/i;

/**
 * The forms of TZ that Intl can give a wrong name. It calls the POSIX rule "GMT+1" "+01:00", which has the opposite sign, and
 * "CET-1CEST" "UTC". It calls the abbreviation "BST" "Asia/Dhaka".
 */
const MISNAMED_ZONE = /\d|^[A-Z]{3}$/;

/** This computer's time zone. If TZ is misspelt, it is the text of TZ, so that it is rejected and not taken for UTC. */
export function localTimeZone(): TimeZone {
  const { process } = globalThis as { process?: { env?: Record<string, string | undefined> } };
  const known = new Intl.DateTimeFormat().resolvedOptions().timeZone as string | undefined;
  const variable = process?.env?.["TZ"]?.replace(/^:?(?:\/.*\/zoneinfo\/)?/, "") ?? "";
  const name = known && known !== "Etc/Unknown" && !MISNAMED_ZONE.test(variable) ? known : variable || "UTC";
  if (!UNNAMED_ZONE.test(name)) return { name, id: name };
  const minutes = -new Date().getTimezoneOffset();
  const offset = (minutes < 0 ? "-" : "+") + new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16);
  // The zone in a file may have daylight saving time, which this offset lacks.
  return { name: name.startsWith("/") ? offset : name, id: offset };
}
