import { parseStoredFilter } from "#core/filter/parse.ts";
import { type Field, type Filter, type Segment } from "#core/filter/tree.ts";
import { parsePlaceholder } from "#core/subscriptions/placeholders.ts";
import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { matchedFieldsOf } from "../deliveries/expectations.ts";
import { mayMatchType } from "./may-match.ts";

type Paths = readonly (readonly Segment[])[];

/** Whether a subscription can get events of a type, or expects them as follow-ups. */
export function mayUseType({ filter, expect }: Subscription, type: string): boolean {
  return mayMatchType(filter, type) || (expect !== undefined && mayMatchType(expect.filter, type));
}

/**
 * The paths into a type's data by which a subscription selects events or matches follow-ups. Undefined if this version cannot
 * parse one of its filters.
 */
export function pathsInFilters({ filter, expect }: Subscription, type: string): Paths | undefined {
  const fields = expect && matchedFieldsOf(expect.match);
  const used = (expect ? [filter, expect.filter] : [filter]).flatMap((each, index) =>
    mayMatchType(each, type) ? [each, fields ? `${fields[index]}:*` : ""] : [],
  );
  const paths: Paths[] = [];
  for (const parsed of used.map((each) => parseStoredFilter(each))) {
    if (!parsed.ok) return undefined;
    if (parsed.value !== undefined) paths.push(fieldsIn(parsed.value).flatMap(pathOf));
  }
  return paths.flat();
}

/** The paths into the data that the templates of a webhook's body and headers use. */
export function pathsInTemplates({ destination }: Subscription): Paths {
  if (destination.case !== "webhook") return [];
  const { template, eventHeaders } = destination.value;
  const texts = Object.values(eventHeaders);
  JSON.parse(template || "null", (_, value: unknown) => typeof value === "string" && texts.push(value));
  return texts
    .flatMap((text) => text.split("${").slice(1))
    .map((piece) => parsePlaceholder(piece, undefined))
    .flatMap((parsed) => (typeof parsed === "string" ? [] : pathOf(parsed.placeholder.field)));
}

function fieldsIn(node: Filter): readonly Field[] {
  if ("of" in node) return [node.of].flat().flatMap(fieldsIn);
  return "field" in node ? [node.field] : [];
}

function pathOf(field: Field): Paths {
  return "path" in field ? [field.path] : [];
}
