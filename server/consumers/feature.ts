import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { ConsumerAdminService } from "#gen/weir/admin/v1/consumer_pb.ts";
import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createRestartRunner } from "./restart-runner.ts";
import { createConsumerAdmin } from "./service.ts";

/** Lets operators inspect, pause, resume and restart consumers. */
export function consumersFeature(context: ServerContext): FeatureParts {
  const runner = createRestartRunner({
    database: context.adminDatabase,
    store: context.storeOn(context.adminDatabase),
    admin: context.eventLog.admin,
    owner: `${hostname()}/${process.pid}/${randomUUID().slice(0, 8)}`,
    log: context.log.scope("restarts"),
  });
  const service = createConsumerAdmin(context, runner);
  return { rpcServices: [rpcService(ConsumerAdminService, ["postgresql"], service)], tasks: [runner] };
}
