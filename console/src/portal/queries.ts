import { skipToken, useQuery } from "@tanstack/react-query";

import { type Recovery, RecoveryState } from "#gen/weir/v1/delivery_pb.ts";
import { allPages, api, listAllSubscriptions } from "../admin/clients.ts";

/** The tenant's endpoints, with their health. */
export function useEndpoints() {
  return useQuery({
    queryKey: ["endpoints"],
    queryFn: ({ signal }) => listAllSubscriptions(signal),
    refetchInterval: 5000,
  });
}

/** The public event types, in the order of their names. An open page notices within a minute if they change. */
export function useCatalogue() {
  return useQuery({
    queryKey: ["catalogue"],
    async queryFn({ signal }) {
      const pages = await allPages((paging) => api.eventTypes.listEventTypes(paging, { signal }));
      return pages.flatMap((page) => page.eventTypes);
    },
    staleTime: 60_000,
    refetchInterval: 60_000,
  });
}

/** An endpoint's latest recovery, if it has one. It is followed closely while it runs. */
export function useLatestRecovery(endpoint: string | undefined): Recovery | undefined {
  const { data } = useQuery({
    queryKey: ["latest-recovery", endpoint],
    queryFn:
      endpoint === undefined
        ? skipToken
        : ({ signal }) => api.deliveries.listRecoveries({ parent: endpoint, pageSize: 1 }, { signal }),
    refetchInterval: ({ state }) =>
      state.data?.recoveries[0]?.state === RecoveryState.RUNNING ? 1000 : 30_000,
  });
  return data?.recoveries[0];
}
