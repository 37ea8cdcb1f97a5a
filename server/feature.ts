import { type DescMethod, type DescService } from "@bufbuild/protobuf";
import { type ConnectRouter, type ServiceImpl } from "@connectrpc/connect";
import { type Dependency } from "#runtime/dependency.ts";
import { type Service } from "#runtime/service.ts";
import { type ServerContext } from "./context.ts";
import { type Readiness } from "./health/readiness.ts";
import { type DocumentedMethodRoute, type DocumentedRoute } from "./openapi/routes.ts";
import { type FastPath } from "./rpc/fast-path.ts";

/**
 * Wires one feature of the server. Each folder exports its own from `feature.ts`, and `features.ts` lists them.
 *
 * @param readiness can be called once all features are wired.
 */
export type Feature = (context: ServerContext, readiness: () => Readiness) => FeatureParts;

/** What a feature adds to the server. */
export interface FeatureParts {
  readonly rpcServices?: readonly RpcService[];
  readonly httpRoutes?: readonly DocumentedRoute[];
  /** Plain HTTP routes that call a method of `rpcServices`. A tenants-only server has them too. */
  readonly methodRoutes?: readonly DocumentedMethodRoute[];
  /** Background tasks. They start before the port opens and stop after it closes. */
  readonly tasks?: readonly Service[];
  /** A warning for operators, if there is one. /readyz shows it, but it does not affect readiness. */
  readonly note?: () => string | undefined;
  /** Wraps the router on which the RPC services of all features are registered. */
  readonly wrapRouter?: (router: ConnectRouter) => ConnectRouter;
  /** Is told of each RPC that is rejected because its token lacks the method's scope. */
  readonly onScopeMissing?: (method: DescMethod, principal: string) => void;
  /** Serves one of its services without connect-node where possible. Meant for ingest, where the saving matters. */
  readonly fastPath?: FastPath;
  /** Streaming methods that finish by themselves on `streamsEnd`. All other streams are aborted then. */
  readonly drains?: readonly DescMethod[];
}

/** An RPC service with its implementation. */
export interface RpcService {
  readonly name: string;
  readonly dependencies: readonly Dependency[];
  readonly register: (router: ConnectRouter) => void;
}

/** Declares an RPC service. /readyz and grpc.health.v1 report it as ready while all its `dependencies` are available. */
export function rpcService<S extends DescService>(
  service: S,
  dependencies: readonly Dependency[],
  implementation: Partial<ServiceImpl<S>>,
): RpcService {
  return {
    name: service.typeName,
    dependencies,
    register: (router) => void router.service(service, implementation),
  };
}
