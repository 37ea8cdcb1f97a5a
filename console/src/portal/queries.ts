import { createClient } from "@connectrpc/connect";
import { useQuery } from "@tanstack/react-query";

import { EventTypeService } from "#sdk/event-types.ts";
import { allPages, listAllSubscriptions } from "../admin/clients.ts";
import { transport } from "../api/client.ts";

const eventTypes = createClient(EventTypeService, transport);

/** The tenant's endpoints, with their health. */
export function useEndpoints() {
  return useQuery({
    queryKey: ["endpoints"],
    queryFn: ({ signal }) => listAllSubscriptions(signal),
    refetchInterval: 5000,
  });
}

/** The public event types, in the order of their names. */
export function useCatalogue() {
  return useQuery({
    queryKey: ["catalogue"],
    async queryFn({ signal }) {
      const pages = await allPages((paging) => eventTypes.listEventTypes(paging, { signal }));
      return pages.flatMap((page) => page.eventTypes);
    },
    staleTime: 60_000,
  });
}
