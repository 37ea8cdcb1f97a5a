/** A protobuf duration or timestamp. */
interface Span {
  readonly seconds: bigint;
  readonly nanos: number;
}

const UNITS = { w: 604_800_000, d: 86_400_000, h: 3_600_000, m: 60_000, s: 1_000, ms: 1 };
/** 100 years, as in filters. */
const MAX_MS = 36_500 * UNITS.d;

/** Parses a duration such as "1.5s", "7d" or "0" into milliseconds. Returns undefined for any other text. */
export function parseDuration(text: string): number | undefined {
  if (text === "0") return 0;
  const [, digits, unit] = /^(\d+(?:\.\d+)?)(ms|[smhdw])$/.exec(text) ?? [];
  const ms = Math.round(Number(digits) * UNITS[unit as keyof typeof UNITS]);
  return ms <= MAX_MS ? ms : undefined;
}

/** Formats a duration in the largest unit that divides it, or else in milliseconds. */
export function formatDuration({ seconds, nanos }: Span = fromMillis(0)): string {
  const ms = Number(seconds) * 1_000 + Math.round(nanos / 1_000_000);
  const [unit, size] = Object.entries(UNITS).find(([, each]) => ms >= each && ms % each === 0) ?? ["ms", 1];
  return `${ms / size}${unit}`;
}

/** Converts whole milliseconds to a protobuf duration, or to a timestamp if they count from the Unix epoch. */
export function fromMillis(ms: number): Span {
  const seconds = Math.floor(ms / 1_000);
  return { seconds: BigInt(seconds), nanos: (ms - seconds * 1_000) * 1_000_000 };
}
