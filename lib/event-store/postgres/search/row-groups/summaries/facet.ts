import { textOf } from "#core/filter/evaluate.ts";
import { type ExaminedEvent } from "#core/filter/examine.ts";
import { type Facet, type FacetField } from "#core/store/search.ts";
import { fieldOf, severityRange } from "#core/store/summaries.ts";
import { forEachInTurns } from "#runtime/in-turns.ts";

import { MAX_CACHE_BYTES } from "../../../../row-groups/cache.ts";
import { MAX_EVENTS } from "../../../../row-groups/columns.ts";
import { type Column, type RowGroup } from "../../../../row-groups/group.ts";
import { type RowIndexes } from "../../../../row-groups/row-indexes.ts";
import { type Counts, mostFrequent, Tally } from "./tally.ts";

// A column such as the subject can have nearly as many values as events. Each value must be read and kept in a dictionary
// that cannot evict, so counting it over a long range would push every other column out of the cache. Such a facet
// therefore stops early, and what it has counted in the newest groups is its sample. For example, with a UUID as each
// event's subject, the first 8,192 events have 500 kB of values. That predicts 60 MB for a range of a million events, which
// is counted whole, and 600 MB for ten million, which is sampled.

/** A column with fewer values than this is never sampled. */
const MANY_VALUES = 10_000;
/** The limit on the values that one facet reads. A cache is replaced once its dictionaries take more. */
const MAX_VALUE_BYTES = MAX_CACHE_BYTES / 2;
/** A facet that will exceed that limit reads at most this much to complete its sample. */
const MAX_SAMPLE_BYTES = MAX_VALUE_BYTES / 4;

/** What decides whether a facet is sampled. */
export interface Sampling {
  /** The estimated number of events in the query's range, whether they match or not. */
  readonly rangeEvents: number;
  /** The number of matches that a sample should have at least. */
  readonly sample: number;
}

/** Counts one field's values among some matches, newest first. */
export class FacetCounter {
  readonly field: FacetField;
  /** It counts only while it is "counting". It is "unstored" if a group with matches lacks its column. */
  state: "counting" | "sampled" | "unstored" = "counting";
  readonly #sampling: Sampling;
  readonly #tally = new Tally();
  #matches = 0;
  #readEvents = 0;
  #readBytes = 0;

  constructor(field: FacetField, sampling: Sampling) {
    this.field = field;
    this.#sampling = sampling;
  }

  /** While it is counting, the group's column must be loaded if it is stored. */
  addRows(group: RowGroup, rows: RowIndexes): void {
    if (this.state !== "counting") return;
    const column = group.columns.get(this.field);
    if (column === undefined) {
      if (rows.length > 0) this.state = "unstored";
      return;
    }
    if (this.#hasTooManyValues(column)) {
      this.state = "sampled";
      return;
    }
    this.#tally.addRows(column, rows);
    this.#matches += rows.length;
    this.#readEvents += group.events;
    this.#readBytes += column.valueBytes;
  }

  addEvent(event: ExaminedEvent): void {
    if (this.state !== "counting") return;
    const value = columnValueOf(event, this.field);
    if (value !== undefined) this.#tally.addValue(value);
    this.#matches += 1;
  }

  /** Whether further matches cannot change its facet, after so many in all. A sample must know that it has missed one. */
  isDone(matches: number): boolean {
    return this.state === "unstored" || (this.state === "sampled" && this.#matches < matches);
  }

  /**
   * @param matches The number of all matches, which is more than it has counted if it is a sample.
   * @param limit The maximum number of values.
   */
  async toFacet(matches: number, limit: number, signal: AbortSignal | undefined): Promise<Facet> {
    const { field } = this;
    const partsOf = TO_FACET_VALUES[field];
    const counts = await this.#tally.toCounts(partsOf ? undefined : limit, signal);
    const compare = field === "severity" ? (a: string, b: string) => Number(a) - Number(b) : undefined;
    const values = mostFrequent(partsOf ? await sumBy(counts, partsOf, signal) : counts, limit, compare);
    const capped = this.#matches < matches;
    return { field, values, capped, ...(capped && { sampleSize: this.#matches }) };
  }

  #hasTooManyValues(column: Column): boolean {
    if (this.#tally.mustRecode(column, MANY_VALUES)) return true;
    // In a small group, most values of any column occur only once, so a few of those predict nothing.
    if (column.values.size <= MANY_VALUES || this.#readEvents < MAX_EVENTS) return false;
    const { rangeEvents, sample } = this.#sampling;
    const expectedBytes = this.#readBytes * Math.max(1, rangeEvents / this.#readEvents);
    return expectedBytes > MAX_VALUE_BYTES && (this.#matches >= sample || this.#readBytes > MAX_SAMPLE_BYTES);
  }
}

/** What a row group's column would have for an event. */
function columnValueOf(event: ExaminedEvent, name: FacetField): string | undefined {
  const field = fieldOf(name);
  if (field.kind === "string" || field.kind === "extension") return textOf(event, field);
  return field.kind === "severity" ? event.severity()?.toString() : event.tags().join(",") || undefined;
}

/** The facet values that a column's value counts for, where they differ. */
const TO_FACET_VALUES: Readonly<Record<string, (value: string) => Iterable<string>>> = {
  tags: (tags) => new Set(tags.split(",")),
  severity: (severity) => [String(severityRange(Number(severity)))],
};

async function sumBy(
  counts: Counts,
  partsOf: (value: string) => Iterable<string>,
  signal: AbortSignal | undefined,
): Promise<Counts> {
  const sums = new Map<string, number>();
  await forEachInTurns(counts, signal, ([value, count]) => {
    for (const part of partsOf(value)) sums.set(part, (sums.get(part) ?? 0) + count);
  });
  return sums;
}
