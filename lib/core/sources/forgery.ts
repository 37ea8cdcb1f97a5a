import { parseNewOrStoredFilter } from "../filter/parse.ts";
import { conditionsOf, type Filter } from "../filter/tree.ts";
import { isFromSource, SOURCE_PREFIX, sourceIdIn } from "./name.ts";

/** Why an event is not sent if {@link createForgeryTest} finds it. */
export const FORGERY: string =
  "The event has the source of a webhook source, but is not from that webhook source, so it is not forwarded as the provider's. " +
  'To select only the provider\'s events, add principal = "sources/ID" to the filter. To forward this one too, name its principal there.';

/**
 * Returns a test for the events that a webhook's receiver would wrongly take for a provider's. Those have a webhook source's
 * `source`, and another principal that the filter does not name. A webhook passes for a provider if it has an extra
 * signature, or if it selects such a source and sends bare payloads, as it does for a handler that checks a token.
 */
export function createForgeryTest(
  { extraSignature, format }: { readonly extraSignature?: unknown; readonly format: string },
  filter: string,
): typeof isFromSource {
  if (extraSignature === undefined && !(format === "binary" && filter.includes(`/${SOURCE_PREFIX}`)))
    return () => false;
  return (outgoing) =>
    sourceIdIn(outgoing.event.source) !== undefined &&
    !isFromSource(outgoing) &&
    !namesPrincipal(filter, outgoing.principal);
}

function namesPrincipal(filter: string, principal: string | undefined): boolean {
  const parsed = parseNewOrStoredFilter(filter);
  const conditions = parsed.ok && parsed.value ? conditionsOf(parsed.value, { skipNegated: true }) : [];
  return principal !== undefined && conditions.map(principalRequiredBy).includes(principal);
}

/** The principal that a filter names, if the filter is the one condition `principal = "TEXT"`. */
export function principalRequiredBy(filter: Filter): string | undefined {
  if (filter.kind !== "compare" || filter.op !== "=") return undefined;
  const { field, value } = filter;
  const isPrincipal = field.kind === "string" && field.name === "principal";
  return isPrincipal && value.kind === "string" ? value.text : undefined;
}
