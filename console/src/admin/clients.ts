import { createClient } from "@connectrpc/connect";

import { AccountingService } from "#gen/weir/admin/v1/accounting_pb.ts";
import { ApiKeyService } from "#gen/weir/admin/v1/api_key_pb.ts";
import { ConsumerAdminService } from "#gen/weir/admin/v1/consumer_pb.ts";
import { DeadLetterAdminService } from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { ErasureService } from "#gen/weir/admin/v1/erasure_pb.ts";
import { OutboxAdminService } from "#gen/weir/admin/v1/outbox_pb.ts";
import { DeliveryService } from "#gen/weir/v1/delivery_pb.ts";
import { EventTypeService } from "#gen/weir/v1/event_type_pb.ts";
import { SourceService } from "#gen/weir/v1/source_pb.ts";
import { type Subscription, SubscriptionService } from "#gen/weir/v1/subscription_pb.ts";
import { TenantService } from "#gen/weir/v1/tenant_pb.ts";
import { transport } from "../api/client.ts";
import { isNotFound } from "../api/errors.ts";

/** Clients for actions. Reads use queries instead, so that they refresh. */
export const api = {
  accounting: createClient(AccountingService, transport),
  apiKeys: createClient(ApiKeyService, transport),
  consumers: createClient(ConsumerAdminService, transport),
  deadLetters: createClient(DeadLetterAdminService, transport),
  deliveries: createClient(DeliveryService, transport),
  erasures: createClient(ErasureService, transport),
  eventTypes: createClient(EventTypeService, transport),
  outboxes: createClient(OutboxAdminService, transport),
  sources: createClient(SourceService, transport),
  subscriptions: createClient(SubscriptionService, transport),
  tenants: createClient(TenantService, transport),
};

/** Reads every page of a list. */
export async function allPages<Page extends { readonly nextPageToken: string }>(
  read: (paging: { readonly pageSize: number; readonly pageToken: string }) => Promise<Page>,
): Promise<Page[]> {
  const pages: Page[] = [];
  do pages.push(await read({ pageSize: 200, pageToken: pages.at(-1)?.nextPageToken ?? "" }));
  while (pages.at(-1)?.nextPageToken);
  return pages;
}

/** The caller's own subscriptions, or those of the tenant `parent`. Each has a destination. */
export async function listAllSubscriptions(
  signal: AbortSignal | undefined,
  query: { readonly parent?: string } = {},
): Promise<readonly Subscription[]> {
  const pages = await allPages((paging) =>
    api.subscriptions.listSubscriptions({ ...paging, ...query }, signal && { signal }),
  );
  return pages.flatMap(({ subscriptions }) => subscriptions);
}

/** Query options for what an operator watches while it changes, until it is deleted. */
export const LIVE = {
  refetchInterval: ({ state }: { readonly state: { readonly error: unknown } }) =>
    isNotFound(state.error) ? false : 3000,
} as const;

/** Query options for what changes now and then. */
export const CURRENT = { refetchInterval: 10_000 } as const;
