import { isFieldName, takeField } from "../filter/field.ts";
import { printedField } from "../filter/print.ts";
import { createScanner } from "../filter/syntax/scanner.ts";
import { nearest } from "../filter/suggest.ts";
import {
  type DataField,
  type ExtensionField,
  type Field,
  type SeverityField,
  type StringField,
} from "../filter/tree.ts";
import { type Result } from "../reason.ts";
import { ANY_ELEMENT } from "../search/terms.ts";
import { createViolationCollector, quote } from "../violations.ts";
import { isTimeZone } from "./calendar.ts";
import { type Measure, MEASURES, TIME_UNITS, type TimeUnit } from "./names.ts";

/** A field that has at most one value in an event. */
export type KeyField = StringField | ExtensionField | DataField | SeverityField;

/** Something to group events by: a field, or the calendar period of their time. */
export type Grouping = KeyField | { readonly kind: "period"; readonly unit: TimeUnit };

/** A field that can have numbers. */
export type NumberField = DataField | ExtensionField;

/** What to compute, with fields written as in filters. */
export interface AggregateRequest extends Partial<Readonly<Record<Measure, string | undefined>>> {
  readonly groupBy?: readonly string[];
  readonly latest?: boolean;
  /** Default: UTC. */
  readonly timeZone?: string;
}

/** A valid {@link AggregateRequest}. */
export interface AggregatePlan {
  readonly groupings: readonly Grouping[];
  /** The distinct fields of the measures. */
  readonly fields: readonly NumberField[];
  /** For each measure that was asked for, the index of its field. */
  readonly measures: ReadonlyMap<Measure, number>;
  readonly latest: boolean;
  readonly timeZone: string;
}

const MAX_GROUPINGS = 3;
const USUAL_GROUPINGS = [...TIME_UNITS, "type", "source", "subject", "severity"];
const VERBS = { sum: "sum", avg: "average", min: "find the minimum of", max: "find the maximum of" };

/**
 * Validates a request, and reports all its violations.
 *
 * @param allowedFields restricts the fields, as in `parseFilter`.
 */
export function planAggregation(
  request: AggregateRequest,
  allowedFields?: readonly string[],
): Result<AggregatePlan> {
  const { groupBy = [], latest = false } = request;
  const violations = createViolationCollector();
  const report = (field: string, problem: string): void =>
    violations.add(field, "INVALID_AGGREGATION", problem);

  if (groupBy.length > MAX_GROUPINGS)
    report("group_by", `Group by at most ${MAX_GROUPINGS} fields, not ${groupBy.length}.`);
  const groupings: Grouping[] = [];
  for (const [index, name] of groupBy.slice(0, MAX_GROUPINGS).entries()) {
    const grouping = groupingOf(name, allowedFields);
    if (typeof grouping !== "string") groupings.push(grouping);
    else report(`group_by[${index}]`, `Cannot group by ${quote(name)}. ${grouping}`);
  }

  const fields: NumberField[] = [];
  const measures = new Map<Measure, number>();
  for (const measure of MEASURES) {
    const name = request[measure];
    if (name === undefined) continue;
    const field = adviceOnPrefix(name) ?? fieldOf(name, allowedFields);
    if (typeof field === "string" || (field.kind !== "data" && field.kind !== "extension")) {
      const problem = typeof field === "string" ? field : "Use data.PATH or ext.NAME.";
      report(measure, `Cannot ${VERBS[measure]} ${quote(name)}. ${problem}`);
      continue;
    }
    const known = fields.findIndex((each) => printedField(each) === printedField(field));
    measures.set(measure, known < 0 ? fields.push(field) - 1 : known);
  }

  const timeZone = request.timeZone || "UTC";
  if (!isTimeZone(timeZone))
    report("time_zone", `Unknown time zone ${quote(timeZone)}. Use a name such as UTC or Europe/Berlin.`);
  return violations.result(() => ({ groupings, fields, measures, latest, timeZone }));
}

/** Returns a string that says what is wrong, if the name is no grouping. */
function groupingOf(name: string, allowedFields: readonly string[] | undefined): Grouping | string {
  const unit = TIME_UNITS.find((each) => each === name);
  if (unit !== undefined) return { kind: "period", unit };
  const advice = adviceOnPrefix(name);
  if (advice !== undefined) {
    const meant = nearest(name, USUAL_GROUPINGS);
    return meant === undefined
      ? `${advice} You can also group by minute, hour, day or month, or by an attribute such as type.`
      : `Did you mean ${meant}? ${advice}`;
  }
  const field = fieldOf(name, allowedFields);
  if (typeof field === "string") return field;
  if (field.kind === "tags" || (field.kind === "data" && field.path.includes(ANY_ELEMENT)))
    return "An event can have several values there. Use a field with one value.";
  if (field.kind === "time") return "To group by time, use day, month, hour or minute.";
  if (field.kind === "position") return "A position in the event log can be used only in the filter.";
  return field;
}

/** Says how to write a word that is no field's name, which usually lacks its prefix. Undefined for any other text. */
function adviceOnPrefix(name: string): string | undefined {
  if (!/^[\p{L}\d_]{1,60}$/u.test(name) || isFieldName(name) || name === "data" || name === "ext")
    return undefined;
  const extension = /^[a-z0-9]+$/.test(name) ? `, or ext.${name} for an extension` : "";
  return `Write data.${name} for a member of the payload${extension}.`;
}

/** Returns a string that says what is wrong, if the name is no field. */
function fieldOf(name: string, allowedFields: readonly string[] | undefined): Field | string {
  const scanner = createScanner(name, allowedFields);
  const field = takeField(scanner);
  const result = scanner.result(() => undefined);
  if (result.ok && field !== undefined && scanner.at === name.length) return field;
  return result.ok
    ? 'Name one field at a time, and quote a part that has special characters, as in data."card type".'
    : result.violations[0].description.replace(/^At \d+: /, "");
}
