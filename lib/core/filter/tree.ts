import { type ANY_ELEMENT } from "../search/terms.ts";

// The filter syntax tree. It is parsed from text, printed in canonical form, evaluated in memory and compiled to SQL.
// The logic is two-valued: a comparison with a missing value or a value of another type is false, and `not` inverts
// that. `a != b` is `not (a = b)`, and `a IN (b, c)` is `a = b or a = c`.

/** A filter; see docs/reference/filter.md for the language. If a filter is optional, undefined matches all events. */
export type Filter =
  | {
      readonly kind: "and" | "or";
      /** Two or more, none of the parent's kind. */ readonly of: readonly Filter[];
    }
  | { readonly kind: "not"; /** Never another `not`. */ readonly of: Filter }
  | Visible
  | Erased
  | Condition;

/** The events that a tenant sees. It has no syntax: only `restrictFilter` adds it. */
export interface Visible {
  readonly kind: "visible";
  readonly to: { readonly tenant: string; readonly publicTypes: ReadonlySet<string> };
}

/** The events that are erased. It has no syntax: only `restrictFilter` adds it. */
interface Erased {
  readonly kind: "erased";
}

/** A leaf of the filter tree. */
export type Condition = Comparison | NumericComparison | Glob | Presence | Text;

/** `field op value`. False if the event's value has a different type. */
export type Comparison =
  | {
      readonly kind: "compare";
      readonly field: StringField;
      readonly op: Operator;
      readonly value: StringValue;
    }
  | {
      readonly kind: "compare";
      readonly field: ExtensionField;
      readonly op: Operator;
      readonly value: StringValue | NumberValue;
    }
  | {
      readonly kind: "compare";
      readonly field: DataField;
      readonly op: Operator;
      readonly value: StringValue | NumberValue;
    }
  | { readonly kind: "compare"; readonly field: DataField; readonly op: "="; readonly value: ConstantValue }
  | TimestampComparison
  | { readonly kind: "compare"; readonly field: TimeField; readonly op: Operator; readonly value: TimeValue }
  | {
      readonly kind: "compare";
      readonly field: SeverityField;
      readonly op: Operator;
      readonly value: SeverityValue;
    }
  | {
      readonly kind: "compare";
      readonly field: PositionField;
      readonly op: Operator;
      readonly value: NumberValue;
    }
  | {
      readonly kind: "compare";
      readonly field: TagsField;
      /** True if any tag is equal. */ readonly op: "=";
      readonly value: StringValue;
    };

/** `timestamp(data.PATH) op value`. It reads a string in RFC 3339 as an instant, to the microsecond. */
export interface TimestampComparison {
  readonly kind: "compare";
  readonly field: DataField;
  readonly op: Operator;
  readonly value: TimeValue;
}

/** `number(data.PATH) op value`. It reads a JSON number, or a string that would count as a number in an extension. */
export interface NumericComparison {
  readonly kind: "numeric";
  readonly field: DataField;
  readonly op: Operator;
  readonly value: NumberValue;
}

/** Strings are ordered by their UTF-8 bytes. */
export type Operator = "=" | "<" | "<=" | ">" | ">=";

/** A wildcard match. `runs` are the literal parts around each `*`: two or more, and the first and last may be empty. */
export interface Glob {
  readonly kind: "glob";
  readonly field: StringField | ExtensionField | DataField | TagsField;
  readonly runs: readonly string[];
}

/** `field:*`: the event has the field. A data path that leads to null counts, and `tags` needs at least one tag. */
export interface Presence {
  readonly kind: "present";
  readonly field: Field;
}

/** A bare word or a quoted phrase. */
export interface Text {
  readonly kind: "text";
  readonly text: string;
}

/** A field that a filter can test. */
export type Field =
  | StringField
  | ExtensionField
  | DataField
  | TimeField
  | SeverityField
  | PositionField
  | TagsField;

/** The word with which a field begins in a filter's text, such as `subject`, `ext` or `data`. */
export type FieldName = "ext" | NameOf<Exclude<Field, ExtensionField>>;
type NameOf<F extends Field> = F extends { readonly name: infer Name }
  ? string extends Name
    ? F["kind"]
    : Name
  : F["kind"];

/** A string attribute, or the principal, which counts as missing if it is empty. */
export interface StringField {
  readonly kind: "string";
  readonly name: "id" | "source" | "type" | "subject" | "dataschema" | "datacontenttype" | "principal";
}

/** An extension attribute. It can be compared with a number if its text is a JSON number. */
export interface ExtensionField {
  readonly kind: "extension";
  readonly name: string;
}

/** A path into a JSON payload. With `[*]` in the path, a condition is true if it is true for any element. */
export interface DataField {
  readonly kind: "data";
  readonly path: readonly Segment[];
}

/** An object member's name, a 0-based array index, or any element. */
export type Segment = string | number | typeof ANY_ELEMENT;

/** Compared to the microsecond. If an event has no `time`, its `receive_time` is used. */
export interface TimeField {
  readonly kind: "time";
  readonly name: "time" | "receive_time";
}

/** The OpenTelemetry severity number, 1 to 24. */
export interface SeverityField {
  readonly kind: "severity";
}

/** The event's position in the log. */
export interface PositionField {
  readonly kind: "position";
  readonly name: "partition" | "offset";
}

/** The event's tags, tested one by one. */
export interface TagsField {
  readonly kind: "tags";
}

/** Text, compared exactly. */
export interface StringValue {
  readonly kind: "string";
  readonly text: string;
}

/** A number of up to 38 digits, compared exactly. */
export interface NumberValue {
  readonly kind: "number";
  /** Plain decimal notation without redundant zeros or a plus sign: "0", "-1.5", "1000". */
  readonly decimal: string;
}

/** `true`, `false`, `null`. */
export interface ConstantValue {
  readonly kind: "constant";
  readonly value: boolean | null;
}

/** An absolute or relative time. */
export type TimeValue =
  | { readonly kind: "time"; /** Microseconds since 1970. */ readonly micros: bigint }
  | {
      readonly kind: "now";
      /** Milliseconds from now; negative is in the past. */ readonly plusMs: number;
    };

/**
 * A severity number (`low` = `high`) or the range that a name covers. `=` means inside the range; `<` and `>` mean
 * outside it.
 */
export interface SeverityValue {
  readonly kind: "severity";
  readonly low: number;
  readonly high: number;
}

/** Whether a filter is a single comparison with `timestamp()`. */
export function isTimestampComparison(filter: Filter): filter is TimestampComparison {
  if (filter.kind !== "compare" || filter.field.kind !== "data") return false;
  return filter.value.kind === "time" || filter.value.kind === "now";
}

/** A filter's conditions, from left to right. `skipNegated` leaves out those that are inside a `not`. */
export function conditionsOf(filter: Filter, options?: { readonly skipNegated: boolean }): Condition[] {
  switch (filter.kind) {
    case "and":
    case "or":
      return filter.of.flatMap((each) => conditionsOf(each, options));
    case "not":
      return options?.skipNegated ? [] : conditionsOf(filter.of);
    case "visible":
    case "erased":
      return [];
    default:
      return [filter];
  }
}
