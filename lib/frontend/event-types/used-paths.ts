import { parseFilter } from "#core/filter/parse.ts";
import { type Field, type Filter, type Segment } from "#core/filter/tree.ts";
import { parsePlaceholder } from "#core/subscriptions/placeholders.ts";
import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";

type Paths = readonly (readonly Segment[])[];

/** The paths into the data that a subscription's filter uses, or undefined if this version cannot parse the filter. */
export function pathsInFilter({ filter }: Subscription): Paths | undefined {
  const parsed = parseFilter(filter);
  if (!parsed.ok) return undefined;
  return parsed.value === undefined ? [] : fieldsIn(parsed.value).flatMap(pathOf);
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
