import { type Field } from "../filter/tree.ts";
import { withoutField } from "../filter/without-field.ts";
import { DAY_SECONDS, HOUR_SECONDS } from "../time-units.ts";
import {
  type FacetField,
  type Histogram,
  MAX_BUCKETS,
  type OverviewQuery,
  type SearchQuery,
} from "./search.ts";

// The rules of summaries that do not depend on the store.

/** The lengths of a histogram's intervals in seconds. After 30 days they double. */
export const INTERVALS: readonly number[] = [
  1,
  5,
  15,
  30,
  60,
  300,
  900,
  1_800,
  HOUR_SECONDS,
  10_800,
  21_600,
  43_200,
  DAY_SECONDS,
  7 * DAY_SECONDS,
  30 * DAY_SECONDS,
  ...Array.from({ length: 12 }, (_, index) => 30 * DAY_SECONDS * 2 ** (index + 1)),
];

/** The shortest interval that needs at most {@link MAX_BUCKETS} buckets between two times in seconds since 1970. */
export function intervalFor(first: number, last: number): number {
  return INTERVALS.find((each) => Math.floor(last / each) - Math.floor(first / each) < MAX_BUCKETS)!;
}

/** The first of the four numbers in a severity's range. */
export function severityRange(severity: number): number {
  return severity - ((severity - 1) % 4);
}

/** The buckets of a histogram. They are numbered from 1970, and both ends are inclusive. */
export interface BucketRange {
  /** In seconds. */
  readonly interval: number;
  readonly first: number;
  readonly last: number;
}

/** The buckets that cover an overview's hours. */
export function overviewBuckets({ firstHour, endHour, intervalHours }: OverviewQuery): BucketRange {
  const [first, end] = [Math.floor(firstHour / intervalHours), Math.ceil(endHour / intervalHours)];
  return { interval: intervalHours * HOUR_SECONDS, first, last: end - 1 };
}

/** The number of events that have one severity, or none, in a bucket. */
export interface BucketCount {
  readonly bucket: number;
  readonly severity: number | undefined;
  readonly count: number;
}

/** Adds up counts, which must be within the range, by bucket and severity range. */
export function toHistogram(
  { interval, first, last }: BucketRange,
  counts: Iterable<BucketCount>,
): Histogram {
  const buckets = Array.from({ length: last - first + 1 }, (_, index) => ({
    start: BigInt(first + index) * BigInt(interval) * 1_000_000n,
    count: 0,
    bySeverity: new Map<number | undefined, number>(),
  }));
  for (const { bucket, severity, count } of counts) {
    const [sums, range] = [buckets[bucket - first]!, severity && severityRange(severity)];
    sums.count += count;
    sums.bySeverity.set(range, (sums.bySeverity.get(range) ?? 0) + count);
  }
  return { interval, buckets };
}

/** Fields that are counted over the same events, because `withoutField` leaves the same filter for each. */
export interface FieldSet {
  readonly filter: SearchQuery["filter"];
  readonly fields: FacetField[];
}

/** Groups the fields of facets by the events that they count. */
export function fieldSets(filter: SearchQuery["filter"], fields: readonly FacetField[]): readonly FieldSet[] {
  const sets: FieldSet[] = [];
  for (const field of fields) {
    const left = withoutField(filter, fieldOf(field));
    const set = sets.find((each) => each.filter === left);
    if (set === undefined) sets.push({ filter: left, fields: [field] });
    else set.fields.push(field);
  }
  return sets;
}

/** The field of a filter that a facet counts. */
export function fieldOf(field: FacetField): Field {
  if (field === "severity" || field === "tags") return { kind: field };
  if (field === "type" || field === "source" || field === "subject") return { kind: "string", name: field };
  return { kind: "extension", name: field.slice("ext.".length) };
}
