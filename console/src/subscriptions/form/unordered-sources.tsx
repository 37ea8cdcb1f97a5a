import { useQuery } from "@tanstack/react-query";

import { orderingWarnings } from "#frontend/sources/ordering.ts";
import { api } from "../../admin/clients.ts";
import { useDebounced } from "../../lib/use-debounced.ts";
import { Notice } from "../../ui/feedback.tsx";

/** Warns about each source in an ordered subscription's filter whose events it cannot order. */
export function UnorderedSources(props: { readonly filter: string }) {
  const filter = useDebounced(props.filter);
  const { data: warnings = [] } = useQuery({
    queryKey: ["unordered sources", filter],
    queryFn: ({ signal }) => orderingWarnings(api, filter, signal),
  });
  return warnings.map((warning) => (
    <Notice key={warning} tone="warning">
      {warning} Edit that inbound webhook, and set its event subject.
    </Notice>
  ));
}
