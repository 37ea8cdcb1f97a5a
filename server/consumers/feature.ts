import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { ConsumerAdminService } from "#gen/weir/admin/v1/consumer_pb.ts";
import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createRestartRunner } from "./restart-runner.ts";
import { createConsumerAdmin } from "./service.ts";

/** Lets operators inspect, pause, resume and restart consumers. */
export function consumersFeature(context: ServerContext): FeatureParts {
  const { config, adminDatabase: database, eventLog } = context;
  const { admin, clientId } = eventLog;
  const store = context.storeOn(database);
  const runner = createRestartRunner({
    database,
    store,
    admin,
    owner: `${hostname()}/${process.pid}/${randomUUID().slice(0, 8)}`,
    log: context.log.scope("restarts"),
  });
  const service = createConsumerAdmin({
    ...context.persist,
    database,
    store,
    admin,
    clientId,
    runner,
    withPermit: context.adminLimiter,
    stopping: context.streamsEnd,
    maxWaiting: config.admin.concurrency + config.admin.queue,
  });
  return { rpcServices: [rpcService(ConsumerAdminService, ["postgresql"], service)], tasks: [runner] };
}
