import {
  type DataField,
  type ExtensionField,
  type Filter,
  type SeverityField,
  type StringField,
} from "../filter/tree.ts";
import { type Measure, type TimeUnit } from "./names.ts";

/** A field whose values can be keys. Only a path with `[*]` can have several in an event. */
export type KeyField = StringField | ExtensionField | DataField | SeverityField;

/** Something to group events by: a field, or the calendar period of their time. */
export type Grouping = KeyField | { readonly kind: "period"; readonly unit: TimeUnit };

/** A field that can have numbers. */
export type NumberField = DataField | ExtensionField;

/** What groups are sorted by. A rank stands for its percentile. */
export interface Order {
  readonly by: "key" | "count" | "distinct" | Measure | { readonly rank: number };
  readonly isDescending: boolean;
}

/** Conditions without a negation, all on the fields of the grouped elements. One element must meet them by itself. */
export interface ElementFilter {
  readonly filter: Filter;
  /** What relative times are resolved against, in milliseconds since 1970. */
  readonly now: number;
}

/** A valid request, as `planAggregation` returns it. */
export interface AggregatePlan {
  readonly groupings: readonly Grouping[];
  /** The distinct fields of the measures. */
  readonly fields: readonly NumberField[];
  /** For each measure that was asked for, the index of its field. */
  readonly measures: ReadonlyMap<Measure, number>;
  readonly percentiles?: { readonly field: NumberField; readonly ranks: readonly number[] } | undefined;
  readonly distinct?: KeyField | undefined;
  /** How many groups to return. Undefined returns all, but allows fewer. */
  readonly limit?: number | undefined;
  /** Undefined for the default order. */
  readonly order?: Order | undefined;
  readonly latest: boolean;
  readonly timeZone: string;
  /** Leaves out the other elements, and the events that have only those. The query's filter must have these conditions too. */
  readonly elementFilter?: ElementFilter | undefined;
  /** The computed fields that some of an event's elements may lack without making it `missing`. */
  readonly optionalFields?: ReadonlySet<KeyField>;
  /** Is told the aggregation's estimated memory in bytes before that grows. It can throw to end the aggregation. */
  readonly reserveMemory?: (bytes: number) => void;
}

/** The fields whose values a plan reads, for its groups or its statistics. */
export function fieldsOf({ groupings, fields, percentiles, distinct }: AggregatePlan): readonly KeyField[] {
  const grouped = groupings.filter((each) => each.kind !== "period");
  return [...grouped, ...fields, percentiles?.field, distinct].filter((field) => field !== undefined);
}
