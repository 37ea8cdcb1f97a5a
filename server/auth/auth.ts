import {
  Code,
  type ConnectError,
  type ContextKey,
  createContextKey,
  type HandlerContext,
} from "@connectrpc/connect";
import { type PullScope } from "#core/scope-claims.ts";
import { type Failure, toConnectError } from "../rpc/errors.ts";
import { type Access, includesScope, mayCall, type Scope } from "./scopes.ts";

/** Who makes a request. */
export interface Caller {
  /** The token's subject. */
  readonly principal: string;
  /** Those of Weir's scopes that the token grants. */
  readonly scopes: ReadonlySet<string>;
  /** When the token stops being accepted (`exp` plus the leeway), in epoch milliseconds. */
  readonly expiresAt: number;
}

/** The caller of a method or route that needs no token. */
const ANONYMOUS: Caller = { principal: "", scopes: new Set(), expiresAt: Infinity };

/** Identifies the caller by an Authorization header, or says why it cannot. Rejects only on internal errors. */
export type Authenticate = (header: string | null | undefined) => Promise<Caller | Failure>;

/** Returns the caller of a request, or rejects with the ConnectError to send back. */
export type Authorize = (header: string | null | undefined, access: Access) => Promise<Caller>;

/** Creates the check that every RPC and HTTP request passes before its body is read (invariant 1). */
export function createAuthorize(authenticate: Authenticate): Authorize {
  return async (header, access) => {
    if (access === "open") return ANONYMOUS;
    const caller = await authenticate(header);
    if ("reason" in caller) throw toConnectError(caller);
    if (!mayCall(caller.scopes, access)) throw scopeMissing(access);
    return caller;
  };
}

/** The context key of an RPC's caller. Handlers read it with {@link callerOf}. */
export const callerKey: ContextKey<Caller> = createContextKey(ANONYMOUS);

type Context = Pick<HandlerContext, "values">;

/** The caller of an RPC. */
export function callerOf({ values }: Context): Caller {
  return values.get(callerKey);
}

/** Whether the caller has a scope besides the method's own. */
export function hasScope(context: Context, scope: Scope | PullScope): boolean {
  return includesScope(callerOf(context).scopes, scope);
}

/** Throws SCOPE_MISSING unless the caller has a scope that the method needs besides its own. */
export function requireScope(context: Context, scope: Scope | PullScope): void {
  if (!hasScope(context, scope)) throw scopeMissing(scope);
}

function scopeMissing(scope: string): ConnectError {
  return toConnectError({
    code: Code.PermissionDenied,
    reason: "SCOPE_MISSING",
    message: `The token lacks the scope ${scope}, which this call needs.`,
    metadata: { scope },
  });
}
