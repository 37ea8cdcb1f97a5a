import { TenantService } from "#gen/weir/v1/tenant_pb.ts";
import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createTenantService } from "./service.ts";
import { createSigningKeyOf } from "./signing-keys.ts";

/** Tenants and their tokens. */
export function tenantsFeature(context: ServerContext): FeatureParts {
  const service = createTenantService({
    database: context.adminDatabase,
    queueDatabase: context.queueDatabase,
    withPermit: context.adminLimiter,
    tokens: context.tenantTokens,
    config: context.config.tenants,
    linkBaseOf: context.linkBaseOf,
    signingKeyOf: createSigningKeyOf(context),
    webhookDefaults: context.webhookDefaults,
  });
  return { rpcServices: [rpcService(TenantService, ["postgresql"], service)] };
}
