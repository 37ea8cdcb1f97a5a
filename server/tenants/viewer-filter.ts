import { printWithoutLists } from "#core/filter/print.ts";
import { conditionsOf, type FieldName, type Filter } from "#core/filter/tree.ts";
import { type Result } from "#core/reason.ts";
import { isKnownScope } from "#core/scope-claims.ts";
import { reject } from "#core/violations.ts";
import { readFilter } from "../rpc/fields/filter.ts";

/** The attributes that both stores match exactly, and whose match does not change with time. */
const FIELDS = Object.entries({
  id: true,
  source: true,
  type: true,
  subject: true,
  dataschema: true,
  datacontenttype: true,
  severity: true,
  tags: true,
  ext: true,
  data: false,
  time: false,
  receive_time: false,
  principal: false,
  partition: false,
  offset: false,
} satisfies Record<FieldName, boolean>).flatMap(([name, isAllowed]) => (isAllowed ? name : []));
const MAX_CONDITIONS = 16;
const MAX_TYPES = 16;
/** The filter and the types travel in a header of every request. */
const MAX_BYTES = 1_024;

/** Checks the filter of a new viewer token, and returns its canonical text. */
export function readViewerFilter(text: string): Result<string> {
  const parsed = readFilter(text, FIELDS);
  if (!parsed.ok) return parsed;
  const { filter } = parsed.value;
  if (filter === undefined)
    return invalid(
      `A viewer token needs a filter, such as ext.user = "u-7". For all of a tenant's events, create a tenant token.`,
    );
  const canonical = printWithoutLists(filter);
  if (conditionsOf(filter).length > MAX_CONDITIONS || Buffer.byteLength(canonical) > MAX_BYTES)
    return invalid(
      `Use at most ${MAX_CONDITIONS} conditions and ${MAX_BYTES} bytes. Each value of a list counts as a condition.`,
    );
  if (!isAllowedForViewers(filter))
    return invalid("Use * only at the end of a value. For the character itself, write \\*.");
  return { ok: true, value: canonical };
}

/** Checks the types of a new viewer token without a tenant. They follow the rules of `events.read:TYPE`. */
export function readViewerTypes(types: readonly string[]): Result<readonly string[]> {
  if (types.length > MAX_TYPES || Buffer.byteLength(types.join("")) > MAX_BYTES)
    return reject(
      "types",
      "INVALID_REQUEST",
      `Use at most ${MAX_TYPES} types, with ${MAX_BYTES} bytes in all.`,
    );
  const index = types.findIndex((type) => !isKnownScope(`events.read:${type}`));
  if (index === -1) return { ok: true, value: types };
  return reject(
    `types[${index}]`,
    "INVALID_REQUEST",
    'Use a type, or a prefix and one final "*", without white space, such as com.acme.order.*.',
  );
}

/** A token's filter decides who sees an event, so it may have only nodes that both stores match exactly. */
function isAllowedForViewers(filter: Filter): boolean {
  switch (filter.kind) {
    case "and":
    case "or":
      return filter.of.every(isAllowedForViewers);
    case "not":
      return isAllowedForViewers(filter.of);
    case "compare":
    case "present":
      return true;
    case "glob":
      return filter.runs.length === 2 && filter.runs[1] === "";
    case "numeric":
    case "text":
    case "visible":
    case "erased":
      // With FIELDS, the parser produces none of these.
      return false;
  }
}

function invalid(description: string): Result<never> {
  return reject("filter", "INVALID_FILTER", description);
}
