import { type JsonValue, type Message } from "@bufbuild/protobuf";
import { type Client } from "@connectrpc/connect";
import { TenantService } from "./gen/weir/v1/tenant_pb.ts";
import { messageToJson } from "./rpc/json.ts";
import { createService } from "./rpc/service.ts";
import { type ClientOptions, createTransport } from "./rpc/transport.ts";

export { TenantService };
export { quoteFilterValue } from "../lib/core/filter/quote.ts";
export { formatTenantName, tenantIdIn } from "../lib/core/tenants/name.ts";
export {
  type Tenant,
  type TenantLimits,
  TenantLimitsSchema,
  type TenantToken,
} from "./gen/weir/v1/tenant_pb.ts";
export { type WeirClientOptions } from "./rpc/transport.ts";

/** Your customers and their tokens. `createWeirClient` has the same member, and loads it on first use. */
export interface WeirTenantClient {
  /**
   * Manages tenants: createTenantToken, createViewerToken, listTenants and others. With a tenant's own token, only
   * getCurrentTenant works.
   *
   * @example
   * ```ts
   * const { portalUrl } = await weir.tenants.createTenantToken({ parent: formatTenantName(customer.id) });
   * ```
   */
  readonly tenants: Client<typeof TenantService>;
}

/**
 * Creates a client for tenants. The token needs the scope `tenants.read` to read tenants, `tenants.write` to change
 * them, and also `events.read` to create their tokens. Viewer tokens without a tenant need `viewers.write` instead of
 * `tenants.write`. Prefer `createWeirClient`, which includes this client.
 *
 * Throws a TypeError for an invalid option.
 */
export function createWeirTenantClient(options: ClientOptions): WeirTenantClient {
  return { tenants: createService(TenantService, createTransport(options), options) };
}

/**
 * Converts a message of TenantService to the JSON that the API uses, with default values included. Throws a TypeError
 * for any other message.
 */
export function toApiJson(message: Message): JsonValue {
  return messageToJson(message, [TenantService.file], "a message of TenantService");
}
