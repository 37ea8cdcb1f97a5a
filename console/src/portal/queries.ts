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

interface LatestRecovery {
  readonly recovery: Recovery | undefined;
  /** In epoch milliseconds, by the server's clock, from which the browser's may differ. */
  readonly readAt: number;
}

/** An endpoint's latest recovery, if it has one. It is followed closely while it runs. Undefined until it has loaded. */
export function useLatestRecovery(endpoint: string | undefined): LatestRecovery | undefined {
  return useQuery({
    queryKey: ["latest-recovery", endpoint],
    queryFn: endpoint === undefined ? skipToken : ({ signal }) => readLatestRecovery(endpoint, signal),
    refetchInterval: ({ state }) => (state.data?.recovery?.state === RecoveryState.RUNNING ? 1000 : 30_000),
  }).data;
}

async function readLatestRecovery(parent: string, signal: AbortSignal): Promise<LatestRecovery> {
  let readAt = Date.now();
  const onHeader = (headers: Headers): void => {
    readAt = Date.parse(headers.get("date") ?? "") || readAt;
  };
  const { recoveries } = await api.deliveries.listRecoveries({ parent, pageSize: 1 }, { signal, onHeader });
  return { recovery: recoveries[0], readAt };
}
