import { type UseQueryResult } from "@tanstack/react-query";

import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { isExpectation } from "#frontend/deliveries/expectations.ts";
import { allPages, api } from "../admin/clients.ts";
import { usePacedQuery } from "../api/paced-query.ts";
import { useMissingScope } from "../auth/session.ts";
import { formatCount } from "../lib/format.ts";

/** The operator's subscriptions. */
export interface OwnSubscriptions {
  /** The first 200, and the first 200 of those that need attention. */
  readonly listed: readonly Subscription[];
  readonly unlisted: number;
}

/** All tenants' subscriptions, which are too many to list. */
export interface TenantSubscriptions {
  readonly count: number;
  readonly failing: number;
  readonly publicTypes: readonly string[];
}

const { listSubscriptions } = api.subscriptions;
const { listEventTypes } = api.eventTypes;

/** It has no data unless the token may read subscriptions. */
export function useOwnSubscriptions(): UseQueryResult<OwnSubscriptions> {
  const enabled = useMissingScope("subscriptions.read") === undefined;
  return usePacedQuery(readOwn, { queryKey: ["own subscriptions"], enabled, intervalMs: 10_000 });
}

/** It has no data unless the token may read subscriptions. */
export function useTenantSubscriptions(): UseQueryResult<TenantSubscriptions> {
  const enabled = useMissingScope("subscriptions.read") === undefined;
  return usePacedQuery(readTenants, { queryKey: ["tenants' subscriptions"], enabled, intervalMs: 60_000 });
}

/** The sum of the backlogs, with a plus sign if some deliveries or subscriptions were not counted. */
export function formatTotalBacklog({ listed, unlisted }: OwnSubscriptions): string {
  const delivering = listed.filter((each) => !isExpectation(each));
  const total = delivering.reduce((sum, { health }) => sum + (health?.backlog ?? 0n), 0n);
  return `${formatCount(total)}${unlisted > 0 || delivering.some(({ health }) => health?.backlogCapped) ? "+" : ""}`;
}

async function readOwn(signal: AbortSignal): Promise<OwnSubscriptions> {
  const request = { pageSize: 200, includeExpectations: true };
  const { subscriptions, nextPageToken, totalSize } = await listSubscriptions(request, { signal });
  if (nextPageToken === "") return { listed: subscriptions, unlisted: 0 };
  const failing = await listSubscriptions({ ...request, failing: true }, { signal });
  const byName = new Map([...subscriptions, ...failing.subscriptions].map((each) => [each.name, each]));
  return { listed: [...byName.values()], unlisted: totalSize - byName.size };
}

async function readTenants(signal: AbortSignal): Promise<TenantSubscriptions> {
  const countOf = async (failing: boolean): Promise<number> =>
    (await listSubscriptions({ parent: "tenants/-", pageSize: 1, failing }, { signal })).totalSize;
  const count = await countOf(false);
  if (count === 0) return { count, failing: 0, publicTypes: [] };
  const pages = await allPages((paging) => listEventTypes({ ...paging, describedOnly: true }, { signal }));
  const types = pages.flatMap(({ eventTypes }) => eventTypes.filter((each) => each.public));
  return { count, failing: await countOf(true), publicTypes: types.map(({ type }) => type) };
}
