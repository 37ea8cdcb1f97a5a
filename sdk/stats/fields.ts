import { survivesErasure } from "../../lib/core/erasures/erased.ts";
import { type Decimal, decimalOf, isDecimal, toPlain } from "../../lib/core/filter/decimal.ts";
import { exactRoot, type JsonNode } from "../../lib/core/filter/examine.ts";
import { takeField } from "../../lib/core/filter/field.ts";
import { numberOf, someAt } from "../../lib/core/filter/nodes.ts";
import { printedField } from "../../lib/core/filter/print.ts";
import { quoteFilterValue } from "../../lib/core/filter/quote.ts";
import { createScanner } from "../../lib/core/filter/scanner.ts";
import { type Field } from "../../lib/core/filter/tree.ts";
import { readPayload } from "../../lib/core/payload/read.ts";
import { SEVERITY_NAMES } from "../../lib/core/search/severity.ts";
import { ANY_ELEMENT } from "../../lib/core/search/terms.ts";
import { attributeOf, dataOf } from "../cloudevents/cloud-event.ts";
import { type Event } from "../gen/weir/v1/event_pb.ts";
import { createCalendar, isPeriod, type Period } from "./days.ts";
import { StatsError } from "./stats-error.ts";

// Reads the fields of exported events. Payloads and numbers are read by the code that filters use.

/** Something to group events by. */
export interface Grouping {
  /** The event's value as text, or null if it has none. */
  valueOf(event: Event): string | null;
  /** The filter that matches the events with the same value as this one. */
  filterOf(event: Event): string;
}

/** The value of all objects and arrays. */
const NESTED = "{…}";
/** An exported event lists these among its extensions. */
const NOT_EXTENSIONS = ["subject", "time", "datacontenttype", "dataschema"];

/** Returns a function that lists an event's numbers in a field, with undefined for each value that is no number. */
export function createNumberReader(name: string): (event: Event) => (Decimal | undefined)[] {
  const field = fieldOf(name, "sum");
  if (field.kind !== "data" && field.kind !== "extension")
    throw new StatsError("INVALID_QUERY", `Cannot sum "${name}". Use data.PATH or ext.NAME.`);
  return (event) =>
    valuesOf(event, field).map((value) => (typeof value === "string" ? numberOf(value) : asDecimal(value)));
}

/** Returns the grouping by a field, "day" or "month". */
export function createGrouping(name: string, timeZone: string | undefined): Grouping {
  if (isPeriod(name)) return periodGrouping(createCalendar(name, timeZone));
  const field = fieldOf(name, "group by");
  if (field.kind === "tags" || (field.kind === "data" && field.path.includes(ANY_ELEMENT))) {
    const message = `Cannot group by "${name}", because an event can have several values there. Use a field with one value.`;
    throw new StatsError("INVALID_QUERY", message);
  }
  if (field.kind === "time" || field.kind === "position")
    throw new StatsError("INVALID_QUERY", `Cannot group by "${name}". To group by time, use day or month.`);
  const valueOf = (event: Event): string | null => {
    const [value = null] = valuesOf(event, field);
    if (value === null || typeof value === "string") return value;
    if (typeof value === "boolean") return String(value);
    const number = asDecimal(value);
    return number === undefined ? NESTED : toPlain(number);
  };
  return { valueOf, filterOf: (event) => conditionOf(field, valueOf(event)) };
}

/** Whether an erased event is still in its group by this field, "day" or "month". */
export function isKeptByErasure(name: string): boolean {
  return isPeriod(name) || survivesErasure(fieldOf(name, "group by"));
}

/** When an event happened, or else when it was received, in milliseconds since 1970, rounded down. */
export function timeOf({ cloudEvent, receiveTime }: Event): number {
  const attribute = cloudEvent!.attributes["time"]?.attr;
  const { seconds, nanos } = attribute?.case === "ceTimestamp" ? attribute.value : receiveTime!;
  return Number(seconds) * 1_000 + Math.floor(nanos / 1_000_000);
}

function periodGrouping(periodOf: (time: number) => Period): Grouping {
  return {
    valueOf: (event) => periodOf(timeOf(event)).date,
    filterOf(event) {
      const { start, end } = periodOf(timeOf(event));
      return `time >= "${new Date(start).toISOString()}" AND time < "${new Date(end).toISOString()}"`;
    },
  };
}

function fieldOf(name: string, verb: string): Field {
  const scanner = createScanner(name);
  const field = takeField(scanner);
  const result = scanner.result(() => undefined);
  if (result.ok && field !== undefined && scanner.at === name.length) return field;
  const problem = result.ok
    ? 'Name one field at a time, and quote a part that has special characters, as in data."card type".'
    : result.violations[0].description.replace(/^At \d+: /, "");
  const hint = /^\w+$/.test(name) ? ` For a member of the payload, write data.${name}.` : "";
  throw new StatsError("INVALID_QUERY", `Cannot ${verb} "${name}". ${problem}${hint}`);
}

function conditionOf(field: Field, value: string | null): string {
  const name = printedField(field);
  if (value === null) return field.kind === "data" ? `(NOT ${name}:* OR ${name} = null)` : `NOT ${name}:*`;
  if (field.kind === "severity") return `severity = ${value}`;
  const asString = `${name} = ${quoteFilterValue(value)}`;
  if (field.kind !== "data") return asString;
  if (value === NESTED) {
    const scalars = ['>= ""', ">= 0", "< 0", "= true", "= false", "= null"].map((test) => `${name} ${test}`);
    return `(${asString} OR (${name}:* AND NOT (${scalars.join(" OR ")})))`;
  }
  const isLiteral = /^(?:true|false|0|-?(?:[1-9]\d*|(?:0|[1-9]\d*)\.\d*[1-9]))$/.test(value);
  return isLiteral ? `(${asString} OR ${name} = ${value})` : asString;
}

function asDecimal(value: JsonNode): Decimal | undefined {
  if (typeof value === "number") return decimalOf(String(value));
  return typeof value === "object" && value !== null && isDecimal(value) ? value : undefined;
}

function valuesOf(event: Event, field: Field): JsonNode[] {
  if (field.kind !== "data") {
    const text = textOf(event, field);
    return text === undefined ? [] : [text];
  }
  const values: JsonNode[] = [];
  someAt(rootOf(event), field.path, 0, (value) => {
    values.push(value);
    return false;
  });
  return values;
}

function textOf({ cloudEvent, principal, severityNumber }: Event, field: Field): string | undefined {
  if (field.kind === "severity") return SEVERITY_NAMES[Math.ceil(severityNumber / 4) - 1];
  if (field.kind === "extension")
    return NOT_EXTENSIONS.includes(field.name) ? undefined : attributeOf(cloudEvent, field.name);
  if (field.kind !== "string") return undefined;
  const { name } = field;
  if (name === "principal") return principal || undefined;
  return name === "id" || name === "source" || name === "type"
    ? cloudEvent![name]
    : attributeOf(cloudEvent, name);
}

/** Each payload is parsed once, however many fields are read from it. */
const roots = new WeakMap<Event, JsonNode>();

function rootOf(event: Event): JsonNode {
  if (!roots.has(event)) {
    const { cloudEvent, dataTypeUrl } = event;
    const bytes = dataOf(cloudEvent);
    const payload = readPayload({
      data: bytes && { bytes, protoType: dataTypeUrl || undefined },
      datacontenttype: attributeOf(cloudEvent, "datacontenttype"),
    });
    roots.set(event, payload !== undefined && "root" in payload ? exactRoot(payload) : null);
  }
  return roots.get(event) ?? null;
}
