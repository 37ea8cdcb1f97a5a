import { formatMillis } from "../../lib/frontend/duration.ts";

/** A protobuf duration or timestamp. */
interface Span {
  readonly seconds: bigint;
  readonly nanos: number;
}

/** Formats a duration in the largest unit that divides it, or else in milliseconds. */
export function formatDuration({ seconds, nanos }: Span = fromMillis(0)): string {
  const ms = Number(seconds) * 1_000 + Math.round(nanos / 1_000_000);
  return formatMillis(ms);
}

/** Converts whole milliseconds to a protobuf duration, or to a timestamp if they count from the Unix epoch. */
export function fromMillis(ms: number): Span {
  const seconds = Math.floor(ms / 1_000);
  return { seconds: BigInt(seconds), nanos: (ms - seconds * 1_000) * 1_000_000 };
}
