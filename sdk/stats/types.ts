/** Says which events to add up, and how. Fields are written as in filters. */
export interface StatsQuery {
  /** An expression in Weir's filter language. Default: all events. */
  readonly filter?: string | undefined;
  /** The field to sum: `data.PATH`, which may include `[*]`, or `ext.NAME`. Without it, events are only counted. */
  readonly sum?: string | undefined;
  /** Up to three fields to group by, such as "type" or "data.currency". "day" and "month" refer to the event's time. */
  readonly by?: readonly string[] | undefined;
  /** The time zone of "day" and "month", such as "UTC" or "Europe/Berlin". Default: that of this computer. */
  readonly timeZone?: string | undefined;
  /** Called repeatedly while events are read, newest first. */
  readonly onProgress?: ((progress: StatsProgress) => void) | undefined;
}

/** How far `stats` has come. */
export interface StatsProgress {
  /** The number of events counted so far. */
  readonly count: number;
  /** The event time that the search has reached. It starts again at the newest event to look for erased ones. */
  readonly searchedTo: Date;
}

/** What some events add up to. */
export interface StatsTotals {
  /** The number of events, including the three kinds below. */
  readonly count: number;
  /** The exact sum as a decimal, such as "-19.9". Undefined unless the query has `sum`. */
  readonly sum: string | undefined;
  /** How many events lack the summed field, or have a payload that cannot be read. */
  readonly missing: number;
  /** How many events have a value there that the filter's `number()` does not read, such as null or "1,000". */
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
  /** Selects the group's events from those of the query. Undefined if a value is too long for a filter, like a number of over 38 digits. */
  readonly filter: string | undefined;
}

/** The totals of all events that match a query, and of each group. */
export interface Stats extends StatsTotals {
  /** In order of time if `by` has "day" or "month", and otherwise largest first. Without `by`, all events are one group. */
  readonly groups: readonly StatsGroup[];
  /** The time zone of the days or months. Undefined unless `by` has "day" or "month". */
  readonly timeZone?: string | undefined;
  /**
   * True if events that were accepted before the call may not have been stored yet, after a wait of up to five seconds.
   * Always false for a token that cannot read every event, and with a server of Weir 0.9 or earlier.
   */
  readonly storingBehind?: boolean;
  /** How many other erased events may have matched while they had the fields that the filter tests. */
  readonly possiblyErased: number;
  /** Set if the filter reaches back beyond this time. No older event is stored, and retention may have removed some. */
  readonly keptSince: Date | undefined;
  /**
   * True if `missing`, `notNumbers`, `erased` and `possiblyErased` are 0, and neither `keptSince` nor `storingBehind` is set.
   * Erased events do no harm to a count that uses only fields which they keep, such as the type and the time.
   */
  readonly complete: boolean;
}
