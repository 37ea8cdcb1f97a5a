import { formatMillis } from "../../lib/frontend/duration.ts";

/** A protobuf duration. */
interface Span {
  readonly seconds: bigint;
  readonly nanos: number;
}

/** Formats a duration in the largest unit that divides it, or else in milliseconds. */
export function formatDuration({ seconds, nanos }: Span = { seconds: 0n, nanos: 0 }): string {
  const ms = Number(seconds) * 1_000 + Math.round(nanos / 1_000_000);
  return formatMillis(ms);
}
