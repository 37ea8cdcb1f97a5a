import { cheapestFirst, costOf } from "#core/filter/cost.ts";
import { microsOf } from "#core/filter/time-bounds.ts";
import {
  type Comparison,
  type Condition,
  type ExtensionField,
  type Field,
  type Filter,
  type Glob,
  type PositionField,
  type SeverityField,
  type StringField,
  type TagsField,
  type TimeField,
} from "#core/filter/tree.ts";
import { TENANT_EXTENSION } from "#core/tenants/tenant.ts";
import { encodeTimestamptz } from "../db/encoding/binary-format.ts";
import { type Parameters } from "../db/encoding/parameters.ts";

import { compileData, isOnData } from "./data.ts";
import { matchText } from "./text.ts";
import { compareInteger, compareText, isStorable, likePattern, NO_ROWS } from "./values.ts";

/** The options of {@link compileFilter}. */
export interface CompileOptions {
  /** Receives every value and path, so none is interpolated into the SQL. */
  readonly parameters: Parameters;
  /** The value of `now` in the filter, in milliseconds since 1970. */
  readonly now: number;
}

/**
 * Compiles a filter to a condition on a row of events.event. The condition is true exactly if core's `matchesFilter` is
 * true for the event, and false or null otherwise. It can be used in WHERE and FILTER; negate it with `(…) is not
 * true`. It never raises an error, whatever the row contains.
 */
export function compileFilter(filter: Filter, options: CompileOptions): string {
  if ((filter.kind === "and" || filter.kind === "or") && isOnData(filter))
    return compileData(filter, options.parameters, options.now);
  switch (filter.kind) {
    case "and":
      return `(${partsOf(filter.kind, filter.of)
        .map((each) => {
          const matches = compileFilter(each, options);
          // PostgreSQL goes on after null, and what comes next may look into a whole payload.
          return costOf(each) > 0 ? `(${matches}) is true` : matches;
        })
        .join(" and ")})`;
    case "or":
      return `(${partsOf(filter.kind, filter.of)
        .map((each) => compileFilter(each, options))
        .join(" or ")})`;
    case "not":
      return `(${compileFilter(filter.of, options)}) is not true`;
    case "erased":
      return "erased_at is not null";
    case "visible": {
      const { bind } = options.parameters;
      return `(${isVisibleSql(bind(filter.to.tenant, "text"), bind([...filter.to.publicTypes], "text[]"))})`;
    }
    default:
      return compileCondition(filter, options);
  }
}

/** The parts of an AND or OR, cheapest first. Those on the payload become one part, so that it is parsed once for all. */
function partsOf(kind: "and" | "or", parts: readonly Filter[]): readonly Filter[] {
  const of = parts.filter(isOnData);
  return cheapestFirst(of.length > 1 ? [{ kind, of }, ...parts.filter((each) => !isOnData(each))] : parts);
}

/** SQL: core's `isVisible` for a row, given expressions for the tenant and the array of public types. */
export function isVisibleSql(tenant: string, publicTypes: string): string {
  return `extensions ->> '${TENANT_EXTENSION}' = ${tenant} and type = any(${publicTypes})`;
}

// Null counts as false. SQL's `and` and `or` preserve that, and `is not true` handles it.

function compileCondition(condition: Condition, options: CompileOptions): string {
  switch (condition.kind) {
    case "compare":
      return compileComparison(condition, options);
    case "numeric":
      return compileData(condition, options.parameters, options.now);
    case "glob":
      return compileGlob(condition, options);
    case "present":
      return compilePresence(condition.field, options);
    case "text":
      return matchText(condition.text, options.parameters);
  }
}

type On<F extends Field> = Extract<Comparison, { readonly field: F }>;

function compileComparison(condition: Comparison, { parameters, now }: CompileOptions): string {
  const { bind } = parameters;
  switch (condition.field.kind) {
    case "string": {
      const { field, op, value } = condition as On<StringField>;
      return compareText(stringColumn(field), op, value.text, parameters);
    }
    case "extension": {
      const { field, op, value } = condition as On<ExtensionField>;
      if (value.kind === "string") {
        // Return before binding the name: PostgreSQL rejects unused parameters.
        if (op === "=" && !isStorable(value.text)) return NO_ROWS;
        return compareText(extensionText(field, parameters), op, value.text, parameters);
      }
      return `events.number_of(${extensionText(field, parameters)}) ${op} ${bind(value.decimal, "numeric")}`;
    }
    case "data":
      return compileData(condition, parameters, now);
    case "time": {
      const { field, op, value } = condition as On<TimeField>;
      return `${TIMES[field.name]} ${op} ${bind(encodeTimestamptz(microsOf(value, now)), "timestamptz")}`;
    }
    case "severity": {
      const { op, value } = condition as On<SeverityField>;
      if (op === "=") return `severity between ${bind(value.low, "int2")} and ${bind(value.high, "int2")}`;
      return `severity ${op} ${bind(op === "<" || op === ">=" ? value.low : value.high, "int2")}`;
    }
    case "position": {
      const { field, op, value } = condition as On<PositionField>;
      return compareInteger(`"${field.name}"`, op, value.decimal, parameters);
    }
    case "tags": {
      const { text } = (condition as On<TagsField>).value;
      return isStorable(text) ? `tags @> array[${bind(text, "text")}]` : NO_ROWS;
    }
  }
}

/** The column of each time field. */
const TIMES = { time: "occurred_at", receive_time: "receive_time" } as const;

/** The SQL for each string field, which is null if the event lacks it. */
const STRINGS: Readonly<Record<StringField["name"], string>> = {
  id: "id",
  source: "source",
  type: "type",
  subject: "subject",
  dataschema: "dataschema",
  datacontenttype: "datacontenttype",
  principal: "nullif(principal, '')",
};

const stringColumn = ({ name }: StringField): string => STRINGS[name];

const extensionText = ({ name }: ExtensionField, { bind }: Parameters): string =>
  `(extensions ->> ${bind(name, "text")}) collate "C"`;

function compileGlob(glob: Glob, { parameters, now }: CompileOptions): string {
  const { field } = glob;
  if (field.kind === "data") return compileData(glob, parameters, now);
  const pattern = likePattern(glob);
  if (pattern === undefined) return NO_ROWS;
  const like = (text: string): string => `${text} like ${parameters.bind(pattern, "text")}`;
  if (field.kind === "tags") return `exists (select from unnest(tags) as tag where ${like("tag")})`;
  return like(field.kind === "string" ? stringColumn(field) : extensionText(field, parameters));
}

function compilePresence(field: Field, { parameters, now }: CompileOptions): string {
  switch (field.kind) {
    case "string":
      return `${stringColumn(field)} is not null`;
    case "extension":
      return `extensions ? ${parameters.bind(field.name, "text")}`;
    case "data":
      return compileData({ kind: "present", field }, parameters, now);
    case "time":
      return field.name === "time" ? "time_text is not null" : "true";
    case "severity":
      return "severity is not null";
    case "position":
      return "true";
    case "tags":
      return "cardinality(tags) > 0";
  }
}
