import {
  Code,
  type ConnectError,
  type ContextKey,
  createContextKey,
  type HandlerContext,
} from "@connectrpc/connect";
import { type Filter } from "#core/filter/tree.ts";
import { NARROWABLE_SCOPES, type NarrowScope } from "#core/scope-claims.ts";
import { type TenantLimits } from "#core/tenants/limits.ts";
import { TenantAccess } from "#gen/weir/v1/options_pb.ts";
import { type KeyRow } from "#postgres/keys/keys.ts";
import { type Failure, toConnectError } from "../rpc/errors.ts";
import { type Share, type TenantShare } from "../tenants/shares.ts";
import { type Access, type Exceptions, hasOnlyNarrow, includesScope, type Scope } from "./scopes.ts";

/** Who makes a request: the operator or a tenant, but never a viewer. */
export interface Caller {
  /** The token's subject, or the name of an API key or a tenant token. */
  readonly principal: string;
  /** Those of Weir's scopes that the token grants. */
  readonly scopes: ReadonlySet<string>;
  /** When the token stops being accepted (`exp` plus the leeway), in epoch milliseconds. */
  readonly expiresAt: number;
  /** Set if the token is a tenant's. The caller may then reach only what belongs to this tenant. */
  readonly tenant?: CallerTenant;
  /** Set if the token is an API key. */
  readonly key?: KeyRow;
  /** Set if the token is an API key that may have been deleted: the error that kept the server from finding out. */
  readonly unconfirmed?: Error;
}

/** The tenant of a tenant token, as it was at most a minute ago. */
export interface CallerTenant {
  readonly id: string;
  readonly displayName: string;
  readonly limits: TenantLimits;
  /** Whether the token can only read. */
  readonly readOnly: boolean;
  /** Checks the token again, while a call lasts. */
  readonly verify: () => Promise<Caller | Failure>;
}

/**
 * The bearer of a viewer token. It has neither `scopes` nor `tenant`, so that code which takes a caller without a tenant for
 * the operator does not compile with it.
 */
export interface ViewerCaller extends Pick<Caller, "principal" | "expiresAt"> {
  /** What `filter` selects from: a tenant's events of public types, or anyone's events of these type patterns. */
  readonly within: { readonly tenant: string } | { readonly types: readonly string[] };
  readonly filter: Filter;
  readonly share: Required<TenantShare>;
  /** Its tenant's limits, which apply to it only if they are 0. */
  readonly limits: TenantLimits;
  /** Checks the token again, while a call lasts. */
  readonly verify: () => Promise<ViewerCaller | Failure>;
}

/** The bearer of any token. */
export type AnyCaller = Caller | ViewerCaller;

/** Tells the two kinds of caller apart. */
export function isViewer(caller: AnyCaller): caller is ViewerCaller {
  return "within" in caller;
}

/** For code that cannot serve a viewer. Throws TENANT_TOKEN_DENIED for one. */
export function denyViewer(caller: AnyCaller): Caller {
  if (isViewer(caller)) throw toConnectError(VIEWER_DENIED);
  return caller;
}

/** The share of the server that a caller uses. */
export function shareOf(caller: AnyCaller): Share {
  if (isViewer(caller)) return caller.share;
  return caller.tenant === undefined ? "operator" : { tenant: caller.tenant.id };
}

/** The caller of a method or route that needs no token. */
const ANONYMOUS: Caller = { principal: "", scopes: new Set(), expiresAt: Infinity };

/**
 * Identifies the caller by an Authorization header, or says why it cannot. Rejects only if it cannot find out.
 *
 * @param access what the call needs. There are times when an API key is good only for publishing.
 */
export type Authenticate<C extends AnyCaller = Caller> = (
  header: string | null | undefined,
  access?: Access,
) => Promise<C | Failure>;

/** Returns the caller of a request, or rejects with the ConnectError to send back. */
export type Authorize = (
  header: string | null | undefined,
  access: Access,
  exceptions?: Exceptions,
  onScopeMissing?: (principal: string) => void,
) => Promise<AnyCaller>;

const VIEWER_DENIED: Failure = {
  code: Code.PermissionDenied,
  reason: "TENANT_TOKEN_DENIED",
  message:
    "This call is not available with a viewer token, which can only search, get and follow events, and cannot list them with their data.",
};

/** Creates the check that every RPC and HTTP request passes before its body is read (invariant 1). */
export function createAuthorize(authenticate: Authenticate<AnyCaller>): Authorize {
  async function authenticateInOutage(
    header: string | null | undefined,
    access: Access,
  ): Promise<AnyCaller | Failure> {
    try {
      return await authenticate(header, access);
    } catch (error) {
      // Publishers are verified against the keys that were last loaded.
      const last = await authenticate(header, "events.write");
      if ("reason" in last || isViewer(last) || last.key === undefined) return last;
      const { principal, scopes, expiresAt } = last;
      return { principal, scopes, expiresAt, unconfirmed: error as Error };
    }
  }

  return async (header, access, exceptions = {}, onScopeMissing) => {
    if (access === "open") return ANONYMOUS;
    const { tenants, viewers, anyKey, narrowScope, otherScopes, inOutage } = exceptions;
    const caller = await (inOutage ? authenticateInOutage : authenticate)(header, access);
    if ("reason" in caller) throw toConnectError(caller);
    if (isViewer(caller)) return viewers && tenants === TenantAccess.READ ? caller : denyViewer(caller);
    if (anyKey && caller.key !== undefined) return caller;
    if (caller.tenant !== undefined) checkTenantAccess(caller.tenant, tenants);
    else if (
      !includesScope(caller.scopes, access) &&
      !(narrowScope && hasOnlyNarrow(caller.scopes, access)) &&
      !otherScopes?.some((scope) => includesScope(caller.scopes, scope))
    ) {
      onScopeMissing?.(caller.principal);
      throw scopeMissing(caller, access, otherScopes);
    }
    return caller;
  };
}

function checkTenantAccess({ readOnly }: CallerTenant, allowed: TenantAccess | undefined): void {
  if (allowed === TenantAccess.READ || (allowed === TenantAccess.WRITE && !readOnly)) return;
  const [reason, message] =
    allowed === TenantAccess.WRITE
      ? (["TOKEN_READ_ONLY", "The token is read-only. Use one that can make changes."] as const)
      : (["TENANT_TOKEN_DENIED", "This call is not available with a tenant token."] as const);
  throw toConnectError({ code: Code.PermissionDenied, reason, message });
}

/** The context key of an RPC's caller. Handlers read it with {@link callerOf}. */
export const callerKey: ContextKey<AnyCaller> = createContextKey<AnyCaller>(ANONYMOUS);

type Context = Pick<HandlerContext, "values">;

/** The caller of an RPC. It denies a viewer, as do the functions below, so a handler that serves viewers uses `viewerOf`. */
export function callerOf({ values }: Context): Caller {
  return denyViewer(values.get(callerKey));
}

/** The id of the tenant that an RPC is limited to, or undefined if the caller is the operator. */
export function tenantIdOf(context: Context): string | undefined {
  return callerOf(context).tenant?.id;
}

/** Whether the caller has a scope besides the method's own. */
export function hasScope(context: Context, scope: Scope | NarrowScope): boolean {
  return includesScope(callerOf(context).scopes, scope);
}

/** Throws SCOPE_MISSING unless the caller has a scope that the method needs besides its own. */
export function requireScope(context: Context, scope: Scope | NarrowScope): void {
  if (!hasScope(context, scope)) throw scopeMissing(callerOf(context), scope);
}

function scopeMissing({ scopes }: Caller, scope: string, others: readonly string[] = []): ConnectError {
  const isNarrow = NARROWABLE_SCOPES.some((each) => each === scope && hasOnlyNarrow(scopes, each));
  return toConnectError({
    code: Code.PermissionDenied,
    reason: "SCOPE_MISSING",
    message: `The token lacks the scope ${[scope, ...others].join(" or ")}, which this call needs.${isNarrow ? ` It has only narrow scopes that begin with "${scope}:".` : ""}`,
    metadata: { scope },
  });
}
