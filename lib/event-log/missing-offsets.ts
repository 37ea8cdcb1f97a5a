import { type OffsetRange } from "#core/store/log.ts";

/** Returns the parts of a range that are not among some offsets, which must be ascending and within the range. */
export function missingOffsets({ from, to }: OffsetRange, offsets: readonly bigint[]): OffsetRange[] {
  const missing: OffsetRange[] = [];
  if (BigInt(offsets.length) === to - from) return missing;
  let expected = from;
  for (const offset of [...offsets, to]) {
    if (offset > expected) missing.push({ from: expected, to: offset });
    expected = offset + 1n;
  }
  return missing;
}
