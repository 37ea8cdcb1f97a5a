/** Selects the events to aggregate, and the fields to sum and group by. Fields are written as in filters. */
export interface StatsQuery {
  /** An expression in Weir's filter language. Default: all events. */
  readonly filter?: string | undefined;
  /** The field to sum: `data.PATH`, which may include `[*]`, or `ext.NAME`. Without `sum`, events are only counted. */
  readonly sum?: string | undefined;
  /** Up to three fields to group by, such as "type" or "data.currency". "day" and "month" refer to the event's time. */
  readonly by?: readonly string[] | undefined;
  /** The time zone of "day" and "month", such as "UTC" or "Europe/Berlin". Default: the local time zone. */
  readonly timeZone?: string | undefined;
  /** Called repeatedly while events are read, newest first. */
  readonly onProgress?: ((progress: StatsProgress) => void) | undefined;
}

/** The progress of a `stats` call. */
export interface StatsProgress {
  /** The number of events counted so far. */
  readonly count: number;
  /**
   * The event time that the search has reached. The search restarts at the newest event when it looks for erased
   * events.
   */
  readonly searchedTo: Date;
}

/** The totals of a set of events. */
export interface StatsTotals {
  /** The number of events, including the events counted in `missing`, `notNumbers` and `erased`. */
  readonly count: number;
  /** The exact sum as a decimal, such as "-19.9". Undefined unless the query has `sum`. */
  readonly sum: string | undefined;
  /** How many events lack the summed field, or have a payload that cannot be read. */
  readonly missing: number;
  /**
   * How many events have a value in the summed field that the filter function `number()` cannot parse, such as null or
   * "1,000".
   */
  readonly notNumbers: number;
  /** How many events were erased. They add nothing to the sum. */
  readonly erased: number;
}

/** The events that have the same values in the fields of `by`. */
export interface StatsGroup extends StatsTotals {
  /**
   * A value for each field, as text, so 7 and "7" are one group. It is null if the field is missing or null, "{…}" for
   * any object or array, like "2026-11-30" for a day, and like "2026-11" for a month.
   */
  readonly key: readonly (string | null)[];
  /**
   * A filter that narrows the query's events to this group. It is undefined if a value is too long for a filter, like a
   * number of over 38 digits.
   */
  readonly filter: string | undefined;
}

/** The totals of all events that match a query, and of each group. */
export interface Stats extends StatsTotals {
  /**
   * The groups, in time order if `by` has "day" or "month", and otherwise largest first. Without `by`, all events are
   * one group.
   */
  readonly groups: readonly StatsGroup[];
  /** The time zone of the days or months. Undefined unless `by` has "day" or "month". */
  readonly timeZone?: string | undefined;
  /**
   * True if events that were accepted before the call may not have been stored yet, after a wait of up to five seconds.
   * Always false for a token that cannot read every event.
   */
  readonly storingBehind?: boolean;
  /** How many other erased events may have matched before erasure removed the fields that the filter tests. */
  readonly possiblyErased: number;
  /**
   * No event older than this time is stored, and retention may have removed older events. This property is set only if
   * the filter's time range starts earlier.
   */
  readonly keptSince: Date | undefined;
  /**
   * True if `missing`, `notNumbers`, `erased` and `possiblyErased` are 0, and neither `keptSince` nor `storingBehind`
   * is set. Erased events do not make a count incomplete if the query uses only fields that erasure keeps, such as the
   * type and the time.
   */
  readonly complete: boolean;
}
