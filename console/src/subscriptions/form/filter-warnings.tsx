import { createClient } from "@connectrpc/connect";
import { useQuery } from "@tanstack/react-query";

import { findPayloadWarning } from "#frontend/event-types/payload-warning.ts";
import { unknownTypeWarnings } from "#frontend/event-types/unknown-types.ts";
import { SearchService } from "#sdk/index.ts";
import { api } from "../../admin/clients.ts";
import { transport } from "../../api/client.ts";
import { Notice } from "../../ui/feedback.tsx";
import { useDebounced } from "../../lib/use-debounced.ts";

const search = createClient(SearchService, transport);

/** Warns if a filter names an unknown type, or does not fit recent payloads. Says nothing about what it cannot read. */
export function FilterWarnings(props: { readonly filter: string; readonly tenant: string | undefined }) {
  const { tenant } = props;
  const isForTenant = tenant !== undefined;
  const filter = useDebounced(props.filter);
  const { data: warnings = [] } = useQuery({
    queryKey: ["unknown types", filter, isForTenant],
    queryFn: ({ signal }) => unknownTypeWarnings(api, filter, { isForTenant, signal }),
  });
  const { data: payloadWarning } = useQuery({
    queryKey: ["payload warning", filter, tenant],
    queryFn: async ({ signal }) => (await findPayloadWarning(search, filter, { tenant, signal })) ?? null,
  });
  return warnings.concat(payloadWarning ?? []).map((warning) => (
    <Notice key={warning} tone="warning">
      {warning}
    </Notice>
  ));
}
