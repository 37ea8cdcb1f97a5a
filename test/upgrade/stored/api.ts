import { globSync } from "node:fs";
import { join } from "node:path";
import { type DescService } from "@bufbuild/protobuf";
import { createClient, type Interceptor } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-node";

import { Stage } from "#gen/weir/v1/event_pb.ts";

import { createWeirAdminClient, type WeirAdminClient } from "../../../sdk/admin.ts";
import { cloudEvent, createWeirClient, type WeirClient } from "../../../sdk/index.ts";

/** This checkout's SDK, with its admin services beside the others. */
export type Sdk = WeirClient & WeirAdminClient;

/** The generated service behind each member of the SDK. */
const SERVICES = {
  apiKeys: "ApiKeyService",
  audit: "AuditService",
  consumers: "ConsumerAdminService",
  deadLetters: "DeadLetterAdminService",
  deliveries: "DeliveryService",
  erasures: "ErasureService",
  eventTypes: "EventTypeService",
  ingest: "IngestService",
  search: "SearchService",
  sources: "SourceService",
  subscriptions: "SubscriptionService",
  tenants: "TenantService",
} as const;

/** The services of any version. A release lacks the later services and methods, and drops the later fields. */
export type Api = Pick<Sdk, keyof typeof SERVICES>;

/** The part of a release's SDK that makes something for a user to keep. */
export type ReleasedSdk = Pick<typeof import("../../../sdk/tail.ts"), "createWeirTailClient">;

/** Connects this checkout's SDK. */
export function connect(baseUrl: string, token: string): Sdk {
  return { ...createWeirClient({ baseUrl, token }), ...createWeirAdminClient({ baseUrl, token }) };
}

/** Connects the clients that a release generated, so that its answers have exactly the fields that it knew. */
export async function connectReleased(root: string, baseUrl: string, token: string): Promise<Api> {
  const files = globSync(join(root, "sdk/gen/weir/**/*_pb.ts"));
  const generated: Record<string, DescService> = Object.assign(
    {},
    ...(await Promise.all(files.map((file) => import(file)))),
  );
  const bearer: Interceptor = (next) => (request) => {
    request.header.set("authorization", `Bearer ${token}`);
    return next(request);
  };
  const transport = createConnectTransport({ baseUrl, httpVersion: "1.1", interceptors: [bearer] });
  const clients = Object.entries(SERVICES).flatMap(([member, service]) =>
    service in generated ? [[member, createClient(generated[service]!, transport)]] : [],
  );
  return Object.fromEntries(clients) as Api;
}

type Attributes = Partial<Parameters<typeof cloudEvent>[0]>;

/** An event whose source is `/SOURCE`. */
export function event(source: string, id: string, more: Attributes = {}): ReturnType<typeof cloudEvent> {
  return cloudEvent({ id, source: `/${source}`, type: "com.example.upgrade", time: new Date(), ...more });
}

/** The resource name of such an event. */
export function eventName(source: string, id: string): string {
  return `events/%2F${source}:${id}`;
}

/** Publishes such an event, and waits until it is stored. */
export async function store({ ingest }: Api, source: string, id: string, more?: Attributes): Promise<void> {
  await ingest.createEvent({ event: event(source, id, more), waitFor: Stage.STORED }, { timeoutMs: 60_000 });
}

/** The ids of the stored events that match, in alphabetical order. */
export async function idsOf({ search }: Api, filter: string): Promise<string[]> {
  const { events } = await search.searchEvents({ filter });
  return events.map((found) => found.cloudEvent!.id).toSorted();
}

/** The cases of the stations of an event's journey. */
export async function stationsOf({ search }: Api, name: string): Promise<unknown[]> {
  return (await search.getEventJourney({ name })).stations.map(({ station }) => station.case);
}
