import { AuditService } from "#gen/weir/admin/v1/audit_pb.ts";
import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { auditWrites } from "./interceptor.ts";
import { createAuditService } from "./service.ts";

/** Records every call with the scope admin.write, in any feature, and serves the audit log. */
export function auditFeature(context: ServerContext): FeatureParts {
  const { adminDatabase: database, log } = context;
  return {
    rpcServices: [rpcService(AuditService, ["postgresql"], createAuditService(context))],
    wrapRouter: (router) => auditWrites(router, { database, log: log.scope("audit") }),
  };
}
