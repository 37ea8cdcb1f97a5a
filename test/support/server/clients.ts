import { type Client, createClient, type Interceptor, type Transport } from "@connectrpc/connect";
import { errorFromJsonBytes } from "@connectrpc/connect/protocol-connect";
import { Code, ConnectError } from "@connectrpc/connect";
import {
  createConnectTransport,
  createGrpcTransport,
  createGrpcWebTransport,
} from "@connectrpc/connect-node";

import { type Status } from "#gen/google/rpc/status_pb.ts";
import { AccountingService } from "#gen/weir/admin/v1/accounting_pb.ts";
import { ApiKeyService } from "#gen/weir/admin/v1/api_key_pb.ts";
import { AuditService } from "#gen/weir/admin/v1/audit_pb.ts";
import { ConsumerAdminService } from "#gen/weir/admin/v1/consumer_pb.ts";
import { DeadLetterAdminService } from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { ErasureService } from "#gen/weir/admin/v1/erasure_pb.ts";
import { DeliveryService } from "#gen/weir/v1/delivery_pb.ts";
import { IngestService } from "#gen/weir/v1/ingest_pb.ts";
import { OverviewService } from "#gen/weir/v1/overview_pb.ts";
import { SearchService } from "#gen/weir/v1/search_pb.ts";
import { SourceService } from "#gen/weir/v1/source_pb.ts";
import { SubscriptionService } from "#gen/weir/v1/subscription_pb.ts";
import { TailService } from "#gen/weir/v1/tail_pb.ts";
import { TenantService } from "#gen/weir/v1/tenant_pb.ts";
import { EventTypeService } from "#gen/weir/v1/event_type_pb.ts";

import { type WeirError, weirErrorOf } from "../../../sdk/rpc/error.ts";
import { DETAIL_TYPES } from "../../../server/rpc/errors.ts";

/** Every way to call an RPC method. */
export const PROTOCOLS = ["Connect JSON", "Connect binary", "gRPC", "gRPC-Web"] as const;

/** One of PROTOCOLS. */
export type Protocol = (typeof PROTOCOLS)[number];

/** A client for each service of a server. */
export interface Clients {
  readonly ingest: Client<typeof IngestService>;
  readonly search: Client<typeof SearchService>;
  readonly tail: Client<typeof TailService>;
  readonly subscriptions: Client<typeof SubscriptionService>;
  readonly deliveries: Client<typeof DeliveryService>;
  readonly eventTypes: Client<typeof EventTypeService>;
  readonly sources: Client<typeof SourceService>;
  readonly tenants: Client<typeof TenantService>;
  readonly overview: Client<typeof OverviewService>;
  readonly deadLetters: Client<typeof DeadLetterAdminService>;
  readonly apiKeys: Client<typeof ApiKeyService>;
  readonly audit: Client<typeof AuditService>;
  readonly accounting: Client<typeof AccountingService>;
  readonly consumers: Client<typeof ConsumerAdminService>;
  readonly erasures: Client<typeof ErasureService>;
}

/** Creates clients that use one protocol. `headers` are sent with every call. */
export function createClients(
  baseUrl: string,
  token: string,
  protocol: Protocol = "Connect binary",
  headers: Readonly<Record<string, string>> = {},
): Clients {
  const bearer: Interceptor = (next) => (request) => {
    request.header.set("authorization", `Bearer ${token}`);
    for (const [name, value] of Object.entries(headers)) request.header.set(name, value);
    return next(request);
  };
  const transport = createTransport(protocol, baseUrl, [bearer]);
  return {
    ingest: createClient(IngestService, transport),
    search: createClient(SearchService, transport),
    tail: createClient(TailService, transport),
    subscriptions: createClient(SubscriptionService, transport),
    deliveries: createClient(DeliveryService, transport),
    eventTypes: createClient(EventTypeService, transport),
    sources: createClient(SourceService, transport),
    tenants: createClient(TenantService, transport),
    overview: createClient(OverviewService, transport),
    deadLetters: createClient(DeadLetterAdminService, transport),
    apiKeys: createClient(ApiKeyService, transport),
    audit: createClient(AuditService, transport),
    accounting: createClient(AccountingService, transport),
    consumers: createClient(ConsumerAdminService, transport),
    erasures: createClient(ErasureService, transport),
  };
}

function createTransport(protocol: Protocol, baseUrl: string, interceptors: Interceptor[]): Transport {
  switch (protocol) {
    case "Connect JSON":
      return createConnectTransport({
        baseUrl,
        httpVersion: "1.1",
        useBinaryFormat: false,
        jsonOptions: { registry: DETAIL_TYPES },
        interceptors,
      });
    case "Connect binary":
      return createConnectTransport({ baseUrl, httpVersion: "1.1", interceptors });
    case "gRPC":
      return createGrpcTransport({ baseUrl, interceptors });
    case "gRPC-Web":
      return createGrpcWebTransport({ baseUrl, httpVersion: "2", interceptors });
  }
}

/** The error of a call that must fail. */
export async function rejectionOf(call: Promise<unknown>): Promise<WeirError> {
  const error = await call.then(
    () => new Error("The call succeeded."),
    (reason: unknown) => reason,
  );
  const rejection = weirErrorOf(error);
  if (rejection === undefined) throw error;
  return rejection;
}

/** Parses the error status in a batch or stream result like the error of a call. */
export function statusRejectionOf({ code, message, details }: Status): WeirError {
  const error = new ConnectError(message, code);
  error.details = details.map(({ typeUrl, value }) => ({ type: typeUrl.split("/").at(-1) ?? "", value }));
  const rejection = weirErrorOf(error);
  if (rejection === undefined) throw error;
  return rejection;
}

/** Parses an HTTP error response as a Connect client would. */
export async function httpRejectionOf(response: Response): Promise<WeirError & { readonly status: number }> {
  const body = new Uint8Array(await response.arrayBuffer());
  const fallback = new ConnectError(`HTTP ${response.status} without an error body`, Code.Unknown);
  const rejection = weirErrorOf(errorFromJsonBytes(body, undefined, fallback));
  if (rejection === undefined) throw fallback;
  return { ...rejection, status: response.status };
}
