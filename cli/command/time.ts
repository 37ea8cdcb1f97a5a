import { UsageError } from "./usage-error.ts";

const TIME = /^(\d{4}-\d{2}-\d{2}T\d{2}:\d{2}(?::\d{2})?)(?:\.(\d+))?(Z|[+-]\d{2}:\d{2})$/i;

/** A moment, as the messages of Weir have it. */
export interface Timestamp {
  /** Since 1970. */
  readonly seconds: bigint;
  readonly nanos: number;
}

/**
 * A time of RFC 3339 with all of its digits; undefined where the text is none. Throws a UsageError for a day that no calendar has.
 * A Date alone would read "10" as a day in 2001, the 31st of June as the 1st of July, and a time without an offset as one of this
 * machine's, and knows no microseconds.
 */
export function parseTimestamp(text: string): Timestamp | undefined {
  const [, time, fraction = "", offset] = TIME.exec(text) ?? [];
  const millis = time === undefined ? Number.NaN : Date.parse(`${time}${offset!}`);
  if (Number.isNaN(millis)) return undefined;
  if (!new Date(`${time}Z`).toISOString().startsWith(time!.toUpperCase()))
    throw new UsageError(`${text}: there is no such day, or no such time of day.`);
  return { seconds: BigInt(millis / 1_000), nanos: Number(fraction.slice(0, 9).padEnd(9, "0")) };
}

/** The same in milliseconds since 1970. */
export function parseTime(text: string): number | undefined {
  const moment = parseTimestamp(text);
  return moment && Number(moment.seconds) * 1_000 + Math.floor(moment.nanos / 1_000_000);
}

/** A moment as text, with all of its digits but at least the milliseconds. */
export function formatTimestamp({ seconds, nanos }: Timestamp): string {
  const second = new Date(Number(seconds) * 1_000).toISOString().slice(0, -".000Z".length);
  const digits = String(nanos).padStart(9, "0");
  return `${second}.${digits.replace(/(000){1,2}$/, "")}Z`;
}
