import { TenantService } from "#gen/weir/v1/tenant_pb.ts";
import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createTenantService } from "./service.ts";

/** Tenants and their tokens. */
export function tenantsFeature(context: ServerContext): FeatureParts {
  const service = createTenantService(context);
  return { rpcServices: [rpcService(TenantService, ["postgresql"], service)] };
}
