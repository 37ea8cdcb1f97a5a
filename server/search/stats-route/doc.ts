import { TIME_UNITS } from "#core/aggregate/names.ts";
import { type Parameter, type Schema } from "#core/openapi.ts";
import { type RouteDoc } from "../../openapi/routes.ts";

const TEXT: Schema = { type: "string" };

function parameter(name: string, description: string, schema: Schema = TEXT): Parameter {
  return { name, in: "query", description, schema };
}

/** All parameters of GET /v1/stats. Only an array can be repeated. */
export const PARAMETERS: readonly Parameter[] = [
  parameter("filter", "Selects the events, in Weir's filter language. Default: all events."),
  parameter(
    "since",
    "Only events from this time on: an RFC 3339 time, a date for the start of that day in `tz`, a relative time such as `now-7d`, or the milliseconds or seconds since 1970.",
  ),
  parameter("until", "Only events before this time, written as in `since`."),
  parameter(
    "by",
    `Up to three fields to group by, such as \`type\`, \`data.route\` or \`data.lines[*].sku\`, or periods: ${TIME_UNITS.join(", ")}.`,
    { type: "array", items: TEXT },
  ),
  parameter("tz", "The time zone of periods and dates, such as `Europe/Berlin` or `+09:00`. Default: UTC."),
  parameter("sum", "The field to sum: `data.PATH` or `ext.NAME`."),
  parameter("avg", "The field to average."),
  parameter("min", "The field whose smallest number to find."),
  parameter("max", "The field whose largest number to find."),
  parameter("percentile_of", "The field whose percentiles to find."),
  parameter(
    "percentiles",
    "Up to ten ranks from 0 to 100, repeated or with commas. Default: 50, 95 and 99.",
    {
      type: "array",
      items: { type: "number", format: "double" },
    },
  ),
  parameter("distinct", "The field whose different values to count, such as `subject`."),
  parameter("latest", "Whether to add each group's newest event.", { type: "boolean" }),
  parameter("limit", "Returns only the first rows, at most 100,000. The totals cover all groups.", {
    type: "integer",
  }),
  parameter(
    "order_by",
    "The order of the rows: `key`, `count` or a requested value such as `sum` or `p95`. It is ascending unless ` desc` follows. Default: by time, and then by sum and by count, largest first.",
  ),
];

const DECIMAL: Schema = { type: ["number", "null"], format: "double" };

function described(type: string, description: string): Schema {
  // Without a format, generated clients take 32 bits.
  const format = { integer: "int64", number: "double" }[type];
  return { type, description, ...(format && { format }) };
}

const TOTALS: Readonly<Record<string, Schema>> = {
  count: described("integer", "The number of events."),
  sum: { ...DECIMAL, description: "The exact sum, if it was requested." },
  avg: { ...DECIMAL, description: "The average, if it was requested. Null if there is no number." },
  min: { ...DECIMAL, description: "The smallest number, like `avg`." },
  max: { ...DECIMAL, description: "The largest number, like `avg`." },
  distinct: described("integer", "The number of different values, if it was requested."),
  missing: described("integer", "How many events lack a field to compute with."),
  notNumbers: described("integer", "How many events have something else where a number is needed."),
  erased: described("integer", "How many events are erased."),
};
const COUNTS = ["count", "missing", "notNumbers", "erased"];

const LATEST: Schema = {
  type: "object",
  description: "The newest event, if it was requested. Absent if it expired or was erased during the call.",
  required: ["name", "type", "time"],
  properties: {
    name: described("string", "The resource name, `events/{source}:{id}`."),
    type: described("string", "The event's type."),
    time: described("string", "The event's time, or when Weir accepted an event that has none."),
    data: { description: "The payload, if it is JSON." },
    dataText: described("string", "The payload, if it is other text."),
    dataBase64: described("string", "The payload, if it is binary."),
  },
};

const ROW: Schema = {
  type: "object",
  description:
    "One group. It also has a string or null under each name in `by`, such as `data.route`, and each requested percentile under a name such as `p95`.",
  required: COUNTS,
  properties: {
    time: { ...described("string", "The start of the shortest period in `by`."), format: "date-time" },
    ...TOTALS,
    latest: LATEST,
  },
  additionalProperties: true,
};

const RESULT: Readonly<Record<string, Schema>> = {
  complete: described("boolean", "False if the result may be incomplete. The other members say why."),
  ...TOTALS,
  groupCount: described("integer", "The number of groups, including those that `limit` leaves out."),
  percentileError: described("number", "0, or the bound of the percentiles' relative error."),
  possiblyErased: described("integer", "How many other erased events may have matched."),
  storingBehind: described(
    "boolean",
    "Whether accepted events may not have been stored yet, or an outbox is behind.",
  ),
  mayBeLost: described("boolean", "Whether Weir knows of skipped or lost events that nobody has dealt with."),
  deadLetters: described(
    "boolean",
    "Whether an unresolved dead letter or a poisoned outbox entry may belong to the result.",
  ),
  keptSince: {
    ...described("string", "Set if retention may have removed matching events from before this time."),
    format: "date-time",
  },
  timeZone: described("string", "The time zone of the periods, if `by` has one."),
};

/** Describes GET /v1/stats. */
export const statsDoc: RouteDoc = ({ named }) => {
  const schema = named("Stats", () => ({
    type: "object",
    description: "The groups, and the totals of all matching events. Percentiles have names such as `p95`.",
    required: ["rows", "complete", ...COUNTS, "groupCount"],
    properties: {
      rows: { type: "array", description: "The groups. None is empty.", items: named("StatsRow", () => ROW) },
      ...RESULT,
    },
    additionalProperties: true,
  }));
  return {
    operationId: "GetStats",
    tag: { name: "Statistics", description: "Aggregates events for clients that read plain JSON." },
    summary: "Get statistics",
    description:
      "Calls AggregateEvents, with its limits and errors, and returns the result as one JSON document. Numbers are JSON numbers with all their digits, which a parser that uses doubles may round. If a call with a `limit` fails after its first rows were sent, the response breaks off and is not valid JSON.",
    parameters: PARAMETERS,
    responses: { 200: { description: "The result.", content: { "application/json": { schema } } } },
    curl: { curl: ["-G -d since=now-1h -d by=5m -d by=type"] },
  };
};
