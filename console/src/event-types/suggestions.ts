import { api } from "../admin/clients.ts";
import { queryClient } from "../api/client.ts";
import { fieldsOf, type SchemaField } from "./fields.ts";
import { namesType } from "./named-types.ts";

const MAX_PAGES = 5;
/** The conditions on the type in a filter that is still being typed, and so cannot be parsed as a whole. */
const TYPE_CONDITIONS = /(?<![\w.-]|NOT )type(?:\s*=\s*(?:"(?:[^"\\]|\\.)*"|[^\s()]+)|\s+IN\s*\([^()]*\))/g;

/**
 * The payload fields to suggest in a filter: those of the types that it names, or else of all described types. Resolves
 * with none if the catalogue cannot be read.
 */
export async function suggestFields(filter: string): Promise<readonly SchemaField[]> {
  const types = await queryClient
    .fetchQuery({
      queryKey: ["schema fields"],
      queryFn: readFields,
      staleTime: 60_000,
      structuralSharing: false,
    })
    .catch(() => []);
  const named = filter.match(TYPE_CONDITIONS)?.join(" OR ");
  const fields = types.flatMap((each) =>
    named === undefined || namesType(named, each.type) ? each.fields : [],
  );
  return [...Map.groupBy(fields, ({ path }) => path).values()].map((same) => ({
    ...same[0]!,
    values: [...new Set(same.flatMap(({ values }) => values))],
  }));
}

async function readFields() {
  const types = [];
  let pageToken = "";
  for (let page = 0; page < MAX_PAGES && (page === 0 || pageToken !== ""); page += 1) {
    const response = await api.eventTypes.listEventTypes({ describedOnly: true, pageSize: 200, pageToken });
    for (const { type, schema } of response.eventTypes)
      types.push({ type, fields: fieldsOf(schema).filter(({ isInMap }) => !isInMap) });
    pageToken = response.nextPageToken;
  }
  return types;
}
