import { AuditService } from "#gen/weir/admin/v1/audit_pb.ts";
import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { auditWrites } from "./interceptor.ts";
import { auditMissingScopes } from "./missing-scopes.ts";
import { createAuditService } from "./service.ts";

/** Records every call with the scope admin.write, in any feature, and serves the audit log. */
export function auditFeature(context: ServerContext): FeatureParts {
  const options = { database: context.adminDatabase, log: context.log.scope("audit") };
  return {
    rpcServices: [rpcService(AuditService, ["postgresql"], createAuditService(context))],
    wrapRouter: (router) => auditWrites(router, options),
    onScopeMissing: auditMissingScopes(options),
  };
}
