import { createClient } from "@connectrpc/connect";
import { useQuery } from "@tanstack/react-query";

import { EventTypeService } from "#sdk/event-types.ts";
import { unknownTypeWarnings } from "#sdk/event-types/unknown-types.ts";
import { transport } from "../../api/client.ts";
import { Notice } from "../../ui/feedback.tsx";
import { useDebounced } from "../../lib/use-debounced.ts";

const client = { eventTypes: createClient(EventTypeService, transport) };

/** Warns about each unknown type that a filter names. Shows nothing if the catalogue cannot be read. */
export function UnknownTypes(props: { readonly filter: string; readonly isForTenant: boolean }) {
  const { isForTenant } = props;
  const filter = useDebounced(props.filter);
  const { data: warnings = [] } = useQuery({
    queryKey: ["unknown types", filter, isForTenant],
    queryFn: ({ signal }) => unknownTypeWarnings(client, filter, { isForTenant, signal }),
  });
  return warnings.map((warning) => (
    <Notice key={warning} tone="warning">
      {warning}
    </Notice>
  ));
}
