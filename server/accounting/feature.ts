import { AccountingService } from "#gen/weir/admin/v1/accounting_pb.ts";
import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createAccountingService } from "./service.ts";

/** Lets operators check that every record in the log is accounted for in PostgreSQL. */
export function accountingFeature(context: ServerContext): FeatureParts {
  const service = createAccountingService(context);
  return { rpcServices: [rpcService(AccountingService, ["event_log", "postgresql", "opensearch"], service)] };
}
