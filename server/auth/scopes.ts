import { type DescMethod, getOption, hasOption } from "@bufbuild/protobuf";
import { includesScope, patternsOf, type Scope, SCOPES } from "#core/scope-claims.ts";
import {
  any_api_key,
  narrow_scope,
  other_scopes,
  outage_access,
  scope as scopeOption,
  tenant_access,
  TenantAccess,
  viewer_access,
} from "#gen/weir/v1/options_pb.ts";

export { includesScope, type Scope, SCOPES };

/** The scopes whose methods can be opened to tenant tokens, and how. Publishing and administration cannot. */
const TENANT_ACCESS: Readonly<Record<string, TenantAccess>> = {
  "events.read": TenantAccess.READ,
  "subscriptions.read": TenantAccess.READ,
  "tenants.read": TenantAccess.READ,
  "subscriptions.write": TenantAccess.WRITE,
  "deliveries.pull": TenantAccess.WRITE,
} satisfies Partial<Record<Scope, TenantAccess>>;

/** What a method or route requires: a token with this scope, or no token ("open"). */
export type Access = Scope | "open";

/** The only services that need no token (invariant 1 in docs/internals/architecture.md). */
const OPEN_SERVICES: ReadonlySet<string> = new Set([
  "grpc.health.v1.Health",
  "grpc.reflection.v1.ServerReflection",
  "grpc.reflection.v1alpha.ServerReflection",
]);
const OPEN_PATHS: ReadonlySet<string> = new Set([
  "/healthz",
  "/statusz",
  "/readyz",
  "/openapi.json",
  "/",
  "/console",
  "/console/*",
  "/portal",
  "/portal/*",
  // It verifies a signature instead.
  "/v1/inbound/*",
]);

/** Whether the service with this full name can be called without a token. */
export function isOpenService(name: string): boolean {
  return OPEN_SERVICES.has(name);
}

/** Some methods or routes have no valid access rule, so the server must not start. The message lists them. */
export class AccessError extends Error {
  override readonly name = "AccessError";

  constructor(problems: readonly string[]) {
    super(
      `Cannot start, because some methods or routes have no valid access rule:\n${problems.map((line) => `  ${line}`).join("\n")}`,
    );
  }
}

/**
 * Reads the access rule of each method from its proto option (weir.v1.scope).
 *
 * @throws AccessError listing every method whose scope is unknown, or missing although its service is not open.
 */
export function methodAccess(methods: Iterable<DescMethod>): ReadonlyMap<DescMethod, Access> {
  const listed = [...methods].map((method) => {
    const scope = hasOption(method, scopeOption) ? getOption(method, scopeOption) : undefined;
    const describe = (problem: string): string =>
      `${method.parent.typeName}.${method.name} ${problem} (${method.parent.file.name}.proto)`;
    return { subject: method, scope, open: isOpenService(method.parent.typeName), describe };
  });
  return resolveAccess(listed, "give it the option (weir.v1.scope)");
}

/**
 * Returns the methods that are open to tenant tokens by their proto option (weir.v1.tenant_access).
 *
 * @throws AccessError listing every method whose option does not suit its scope.
 */
export function tenantMethods(methods: Iterable<DescMethod>): ReadonlyMap<DescMethod, TenantAccess> {
  const opened = [...methods]
    .map((method) => [method, getOption(method, tenant_access)] as const)
    .filter(([, access]) => access !== TenantAccess.UNSPECIFIED);
  const problems = opened
    .filter(([method, access]) => TENANT_ACCESS[getOption(method, scopeOption)] !== access)
    .map(
      ([method]) =>
        `${method.parent.typeName}.${method.name} has a tenant_access that does not suit its scope`,
    );
  // A tenant's limits apply once its request has ended, which would be too late for these.
  for (const [{ parent, name, methodKind }] of opened)
    if (methodKind === "client_streaming" || methodKind === "bidi_streaming")
      problems.push(`${parent.typeName}.${name} takes a stream of requests, so it cannot have tenant_access`);
  if (problems.length > 0) throw new AccessError(problems);
  return new Map(opened);
}

/** Who may call a method or route without its full scope. By default, nobody may. */
export interface Exceptions {
  /** Which tenant tokens. */
  readonly tenants?: TenantAccess | undefined;
  /** Whether those include viewer tokens, with or without a tenant. */
  readonly viewers?: boolean;
  /** Every API key. */
  readonly anyKey?: boolean;
  /** Tokens with a narrow form of the scope. The handler must keep them to its patterns. */
  readonly narrowScope?: boolean;
  /** Tokens with one of these scopes. */
  readonly otherScopes?: readonly Scope[];
  /** API keys that had the scope when they could last be loaded. */
  readonly inOutage?: boolean;
}

/**
 * Reads the exceptions of each method from its proto options.
 *
 * @throws AccessError in the same cases as tenantMethods.
 */
export function methodExceptions(methods: readonly DescMethod[]): ReadonlyMap<DescMethod, Exceptions> {
  const forTenants = tenantMethods(methods);
  const read = (method: DescMethod): Exceptions => ({
    tenants: forTenants.get(method),
    viewers: getOption(method, viewer_access),
    anyKey: getOption(method, any_api_key),
    narrowScope: getOption(method, narrow_scope),
    otherScopes: SCOPES.filter((scope) => getOption(method, other_scopes).includes(scope)),
    inOutage: getOption(method, outage_access),
  });
  return new Map(methods.map((method) => [method, read(method)]));
}

/** The parts of an HTTP route that decide access. */
export interface ScopedRoute {
  readonly method: string;
  readonly path: string;
  /** The scope that a token must carry. Only the open paths have none. */
  readonly scope?: string;
}

/**
 * Returns the access rule of each HTTP route.
 *
 * @throws AccessError in the same cases as methodAccess.
 */
export function routeAccess<R extends ScopedRoute>(routes: Iterable<R>): ReadonlyMap<R, Access> {
  const listed = [...routes].map((route) => {
    const describe = (problem: string): string => `${route.method} ${route.path} ${problem}`;
    const isHandshake = route.method === "OPTIONS" && route.path === "/v1/events";
    const isOpenMetrics = route.path === "/metrics" && route.scope === undefined;
    const open = isHandshake || isOpenMetrics || OPEN_PATHS.has(route.path);
    return { subject: route, scope: route.scope, open, describe };
  });
  return resolveAccess(listed, "add a scope to the route");
}

const PATTERNS = new WeakMap<ReadonlySet<string>, Partial<Record<Scope, readonly string[] | undefined>>>();

/** Like `patternsOf`, but parses a token's scopes only once, because ingest asks on every request. */
export function cachedPatternsOf(granted: ReadonlySet<string>, scope: Scope): readonly string[] | undefined {
  if (granted.has(scope)) return undefined;
  return (PATTERNS.getOrInsert(granted, {})[scope] ??= patternsOf(granted, scope));
}

/** Whether a token has only a narrow form of this scope. */
export function hasOnlyNarrow(granted: ReadonlySet<string>, scope: Scope): boolean {
  return (cachedPatternsOf(granted, scope)?.length ?? 0) > 0;
}

interface Listed<T> {
  readonly subject: T;
  readonly scope: string | undefined;
  readonly open: boolean;
  readonly describe: (problem: string) => string;
}

function resolveAccess<T>(listed: readonly Listed<T>[], remedy: string): ReadonlyMap<T, Access> {
  const access = new Map<T, Access>();
  const problems: string[] = [];
  for (const { subject, scope, open, describe } of listed) {
    const known = SCOPES.find((each) => each === scope);
    if (open && scope === undefined) access.set(subject, "open");
    else if (known !== undefined && !open) access.set(subject, known);
    else if (open) problems.push(describe(`is open and must not have a scope, but has "${String(scope)}"`));
    else if (scope === undefined) problems.push(describe(`has no scope: ${remedy}`));
    else
      problems.push(
        describe(`has the scope "${scope}", which does not exist: the scopes are ${SCOPES.join(", ")}`),
      );
  }
  if (problems.length > 0) throw new AccessError(problems);
  return access;
}
