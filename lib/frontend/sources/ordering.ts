import { parseNewOrStoredFilter } from "#core/filter/parse.ts";
import { conditionsOf, type Filter } from "#core/filter/tree.ts";
import { PROVIDER_NAMES } from "#core/signatures/providers.ts";
import { inboundOf, NO_ID } from "#core/sources/locations.ts";
import { SOURCE_PREFIX, sourceIdIn, sourceName } from "#core/sources/name.ts";
import { type WeirAdminClient } from "#sdk/admin.ts";
import { type Source } from "#gen/weir/v1/source_pb.ts";

/**
 * Returns a warning for each source that an ordered subscription's filter names, and whose events it cannot order. A source
 * that cannot be read is skipped, because the subscription needs neither it nor the scope sources.read.
 */
export async function orderingWarnings(
  { sources }: Pick<WeirAdminClient, "sources">,
  filter: string,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const parsed = parseNewOrStoredFilter(filter);
  const warnings: string[] = [];
  for (const name of new Set(parsed.ok && parsed.value ? sourcesNamedIn(parsed.value) : [])) {
    const found = await sources.getSource({ name }, { signal }).catch(() => undefined);
    if (found?.source && hasKeyPerEvent(found.source))
      warnings.push(`${name} gives each event its own partition key, so its events can arrive in any order.`);
  }
  return warnings;
}

function sourcesNamedIn(filter: Filter): string[] {
  return conditionsOf(filter, { skipNegated: true }).flatMap((condition) => {
    if (condition.kind !== "compare") return [];
    const { field, op, value } = condition;
    if (op !== "=" || field.kind !== "string" || value.kind !== "string") return [];
    if (field.name === "principal" && value.text.startsWith(SOURCE_PREFIX)) return [value.text];
    const id = field.name === "source" ? sourceIdIn(value.text) : undefined;
    return id === undefined ? [] : [sourceName(id)];
  });
}

function hasKeyPerEvent({ scheme, locations }: Source): boolean {
  const provider = scheme && PROVIDER_NAMES[scheme.provider - 1];
  return (
    provider !== undefined && locations?.id !== NO_ID && inboundOf(provider, locations).subject.length === 0
  );
}
