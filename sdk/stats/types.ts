import type { PlainEvent } from "../cloudevents/plain-event.ts";

/** Selects the events to aggregate, what to compute and what to group by. Fields are written as in filters. */
export interface StatsQuery {
  /** An expression in Weir's filter language. Default: all events. */
  readonly filter?: string | undefined;
  /** The field to sum: `data.PATH`, which may include `[*]`, or `ext.NAME`. */
  readonly sum?: string | undefined;
  /** The field to average, as in `sum`. */
  readonly avg?: string | undefined;
  /** The field whose smallest number to find, as in `sum`. */
  readonly min?: string | undefined;
  /** The field whose largest number to find, as in `sum`. */
  readonly max?: string | undefined;
  /** The field whose percentiles to find, as in `sum`. */
  readonly percentileOf?: string | undefined;
  /** Up to ten ranks from 0 to 100, for `percentileOf`. Default: 50, 95 and 99. */
  readonly percentiles?: readonly number[] | undefined;
  /** The field whose different values to count: a string attribute such as "subject", `data.PATH` or `ext.NAME`. */
  readonly distinct?: string | undefined;
  /** Whether to return each group's newest event by time, with its data. */
  readonly latest?: boolean | undefined;
  /**
   * Up to three fields to group by, such as "type" or "data.currency", or a period of the event's time: "minute", "5m",
   * "10m", "15m", "30m", "hour", "day", "week" or "month". A path with `[*]`, such as "data.lines[*].sku", puts each element
   * of the array into its own group. The fields to compute with must then be inside those elements.
   */
  readonly by?: readonly string[] | undefined;
  /**
   * Returns only the first groups, at most 100,000. The totals still cover all groups. Without a limit, the events may form
   * only 10,000 groups.
   */
  readonly limit?: number | undefined;
  /**
   * The order of the groups: "key", "count", or a requested value such as "sum", "distinct" or "p95". It is ascending unless
   * " desc" follows. Default: by time if `by` has a period, and then by sum and by count, largest first.
   */
  readonly orderBy?: string | undefined;
  /** The time zone of the periods, such as "UTC" or "Europe/Berlin". Default: the local time zone. */
  readonly timeZone?: string | undefined;
  /** Called about twice a second during a slow call, and at its end. */
  readonly onProgress?: ((progress: StatsProgress) => void) | undefined;
}

/** The progress of a `stats` call. It starts again after a transient failure. */
export interface StatsProgress {
  /** At least this many events have been counted. */
  readonly count: number;
  /** The event time that a scan has reached, newest first. Until the server reports one, it is the start of the call. */
  readonly searchedTo: Date;
}

/** The totals of a set of events. */
export interface StatsTotals {
  /** The number of events, including the events counted in `missing`, `notNumbers` and `erased`. */
  readonly count: number;
  /** The exact sum as a decimal, such as "-19.9". Undefined unless the query has `sum`. */
  readonly sum: string | undefined;
  /** The average of the numbers, rounded to at least 20 significant digits. Absent unless it was asked for and there is a number. */
  readonly avg?: string;
  /** The smallest number. Absent unless it was asked for and there is a number. */
  readonly min?: string;
  /** The largest number. Absent unless it was asked for and there is a number. */
  readonly max?: string;
  /**
   * Each requested percentile as a decimal, under a name such as `p95` or `p99.9`. It is the smallest number that at least that
   * percentage of the numbers do not exceed. Absent if there is no number.
   */
  readonly [percentile: `p${number}`]: string | undefined;
  /** The number of different values, compared as text. Absent unless it was asked for. */
  readonly distinct?: number;
  /** How many events lack a field to compute with, or have a payload that cannot be read. */
  readonly missing: number;
  /**
   * How many events have a value that the filter function `number()` cannot parse where a number is needed, such as null or
   * "1,000".
   */
  readonly notNumbers: number;
  /** How many events were erased. They have no numbers. */
  readonly erased: number;
}

/** The events that have the same values in the fields of `by`. */
export interface StatsGroup<Latest = PlainEvent> extends StatsTotals {
  /**
   * A value for each field, as text, so 7 and "7" are one group. It is null if the field is missing or null, "{…}" for
   * any object or array, like "2026-11-30T09:00:00+01:00" for a period of up to an hour, like "2026-11-30" for a day or
   * the Monday of a week, and like "2026-11" for a month.
   */
  readonly key: readonly (string | null)[];
  /**
   * A filter that narrows the query's events to this group. It is undefined if a value is too long for a filter, like a
   * number of over 38 digits. It is also undefined if an element's key is null or "{…}", or `by` has two fields of the elements.
   */
  readonly filter: string | undefined;
  /** The newest event, if the query has `latest`. It is absent if it expired or was erased out of this group during the call. */
  readonly latest?: Latest;
}

/** The totals of all events that match a query, and of each group. */
export interface Stats<Latest = PlainEvent> extends StatsTotals {
  /** The groups, in the order of `orderBy`. Without `by`, all events are one group. */
  readonly groups: readonly StatsGroup<Latest>[];
  /** The number of groups, including those that `limit` leaves out. */
  readonly groupCount: number;
  /** 0 if the percentiles are exact, and otherwise the bound of their relative error. Absent without `percentileOf`. */
  readonly percentileError?: number;
  /** The time zone of the periods. Undefined unless `by` has one. */
  readonly timeZone?: string | undefined;
  /**
   * True if events that were accepted before the call may not have been stored yet, after a wait of up to five seconds,
   * or if an outbox is behind or cannot be read.
   */
  readonly storingBehind?: boolean;
  /** True if Weir knows of skipped or lost events that no operator has dealt with. They may be any events. */
  readonly mayBeLost?: boolean;
  /** True if an unresolved dead letter or a poisoned outbox entry may belong to the result. */
  readonly deadLetters?: boolean;
  /** How many other erased events may have matched before erasure removed the fields that the filter tests. */
  readonly possiblyErased: number;
  /**
   * Set if retention has removed events from before this time, and the filter starts earlier or has no start. A token that
   * cannot read every event gets the start of the retention period, whether or not there were older events.
   */
  readonly keptSince: Date | undefined;
  /**
   * True if `missing`, `notNumbers`, `erased`, `possiblyErased` and `percentileError` are 0, none of `keptSince`,
   * `storingBehind`, `mayBeLost` and `deadLetters` is set, and no latest event is erased or absent. Erased events do not
   * make a count incomplete if the query uses only fields that erasure keeps, such as the type and the time.
   */
  readonly complete: boolean;
}
