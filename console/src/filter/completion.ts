import { type Completion, type CompletionContext, type CompletionResult } from "@codemirror/autocomplete";

import { type Facet } from "#sdk/index.ts";
import { type SchemaField } from "../event-types/fields.ts";
import { suggestFields } from "../event-types/suggestions.ts";
import { formatCompact } from "../lib/format.ts";
import { quote } from "./conditions.ts";

const FIELDS: readonly Completion[] = [
  { label: "type", apply: "type = ", detail: "What happened", boost: 4 },
  { label: "source", apply: "source = ", detail: "Where it happened", boost: 3 },
  { label: "subject", apply: "subject = ", detail: "What it happened to", boost: 2 },
  { label: "severity", apply: "severity >= ", detail: "TRACE to FATAL", boost: 1 },
  { label: "tags", apply: "tags:", detail: "One of the tags" },
  { label: "id", apply: "id = ", detail: "The event ID" },
  { label: "data.", detail: "A path in the payload" },
  { label: "number(data.", detail: "A number, even if sent as a string" },
  { label: "timestamp(data.", detail: "A time in the payload" },
  { label: "ext.", detail: "An extension attribute" },
  { label: "time", apply: "time >= ", detail: "When it happened" },
  { label: "receive_time", apply: "receive_time >= ", detail: "When Weir accepted it" },
  ...["datacontenttype", "dataschema", "principal", "partition", "offset"].map((label) => ({
    label,
    apply: `${label} = `,
    boost: -1,
  })),
  ...["AND", "OR", "NOT"].map((label) => ({ label, apply: `${label} `, boost: -2 })),
  { label: "IN", apply: "IN (", detail: "One of several values", boost: -2 },
];

const TIMES = ["now-15m", "now-1h", "now-1d", "now-1w"];
const FIXED_VALUES = new Map([
  ["severity", ["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"]],
  ["time", TIMES],
  ["receive_time", TIMES],
  ["timestamp", TIMES],
]);

// Each matches the text before the cursor. Its groups are the field, the value's opening quote and the value so far.
const AFTER_OPERATOR = /(\w[\w.[\]*-]*)(?:\([^()]*\))?\s*(?:!=|<=|>=|[=<>:])\s*("?)([^\s"()]*)$/;
const IN_LIST =
  /(\w[\w.[\]*-]*)\s+(?:NOT\s+)?IN\s*\((?:\s*(?:"(?:[^"\\]|\\.)*"|[^\s"(),]+)\s*,)*\s*("?)([^\s"(),]*)$/;

/** Completes a field name, or after an operator or in a list one of the field's frequent values. Payload fields come from schemas. */
export async function complete(
  context: CompletionContext,
  facets: readonly Facet[],
): Promise<CompletionResult | null> {
  const before = context.state.sliceDoc(0, context.pos);
  const inList = IN_LIST.exec(before);
  const [, field, opening = "", typed = ""] = inList ?? AFTER_OPERATOR.exec(before) ?? [];
  const word = /\w[\w.[\]*-]*$/.exec(before)?.[0] ?? "";
  const described = (field ?? word).startsWith("data.")
    ? await suggestFields(context.state.doc.toString())
    : [];
  if (field !== undefined) {
    const options = valuesOf(field, facets, described)
      .filter(({ label }) => label.toLowerCase().includes(typed.toLowerCase()))
      .map((each) => (inList === null ? { ...each, apply: `${each.apply} ` } : each));
    const hasClosing = opening !== "" && context.state.sliceDoc(context.pos, context.pos + 1) === '"';
    return {
      from: context.pos - typed.length - opening.length,
      to: context.pos + Number(hasClosing),
      options,
      filter: false,
    };
  }
  const isInString = before.replaceAll(/\\.|"(?:[^"\\]|\\.)*"/g, "").includes('"');
  if (isInString || (word === "" && !context.explicit)) return null;
  const extensions = facets
    .filter((facet) => facet.field.startsWith("ext."))
    .map((facet) => ({ label: facet.field, apply: `${facet.field} = ` }));
  const paths = described.map(({ path, type, depth }) => ({ label: path, detail: type, boost: -depth }));
  return { from: context.pos - word.length, options: paths.length > 0 ? paths : [...FIELDS, ...extensions] };
}

function valuesOf(
  field: string,
  facets: readonly Facet[],
  described: readonly SchemaField[],
): (Completion & { readonly apply: string })[] {
  const fixed = FIXED_VALUES.get(field) ?? described.find(({ path }) => path === field)?.values;
  if (fixed !== undefined) return fixed.map((label) => ({ label, apply: label }));
  const values = facets.find((facet) => facet.field === field)?.values ?? [];
  return values.map(({ value, count }) => ({
    label: value,
    apply: quote(value),
    detail: formatCompact(count),
  }));
}
