import { Code, type HandlerContext } from "@connectrpc/connect";
import {
  ALL_EVENTS,
  type FullVisibility,
  isLimited,
  limitedToTypes,
  type Visibility,
} from "#core/tenants/visibility.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type PublicTypes } from "#postgres/event-types/public-types.ts";
import { readCursorKey } from "#postgres/tenants/cursor-key.ts";
import { callerOf } from "../auth/auth.ts";
import { cachedPatternsOf } from "../auth/scopes.ts";
import { toConnectError } from "../rpc/errors.ts";
import { toReadError } from "../rpc/read-errors.ts";
import { createCursorCipher, type CursorCipher } from "./cursor-cipher.ts";

/** What the caller of an RPC may see, and the cipher of its cursors and page tokens. */
export interface Viewer extends CursorCipher {
  /** Whose token it has. Undefined for the operator's, which does not mean that it sees every event. */
  readonly tenant: string | undefined;
  /** As it was when the call began. */
  readonly visibility: Visibility;
  /**
   * For calls that last. Returns the same object for as long as nothing changes.
   *
   * @throws ConnectError if the public types cannot be read.
   */
  currentVisibility(this: void): Promise<Visibility>;
}

/** Returns the viewer of an RPC. For a tenant, it rejects with a ConnectError while PostgreSQL is unavailable. */
export type ViewerOf = (context: Pick<HandlerContext, "values">) => Promise<Viewer>;

/** With `events.read`, the operator sees every event. Its cursors are not encrypted. */
export const OPERATOR: Viewer = {
  tenant: undefined,
  visibility: ALL_EVENTS,
  currentVisibility: () => Promise.resolve(ALL_EVENTS),
  encrypt: (cursor) => cursor,
  decrypt: (text) => text,
};

/** Creates the function that tells a handler what its caller may see. */
export function createViewerOf(database: Database, types: PublicTypes): ViewerOf {
  let key: Uint8Array | undefined;
  return async (context) => {
    const caller = callerOf(context);
    if (caller.tenant === undefined) return operatorWith(caller.scopes);
    const { id: tenant, filter: only } = caller.tenant;
    const visibilityWith = (publicTypes: ReadonlySet<string>): Visibility =>
      only === undefined ? { tenant, publicTypes } : { within: { tenant, publicTypes }, only };
    key ??= await readCursorKey(database).catch(throwReadError);
    let known = await types.current().catch(throwReadError);
    let visibility = visibilityWith(known);
    return {
      // A cursor is only a position, so a tenant's tokens share a cipher, and a new viewer token can resume a tail.
      ...createCursorCipher(key, tenant),
      tenant,
      visibility,
      async currentVisibility() {
        const current = await types.current().catch(throwReadError);
        if (current !== known) [known, visibility] = [current, visibilityWith(current)];
        return visibility;
      },
    };
  };
}

function operatorWith(scopes: ReadonlySet<string>): Viewer {
  const patterns = cachedPatternsOf(scopes, "events.read");
  if (patterns === undefined) return OPERATOR;
  const visibility = limitedToTypes(patterns);
  return { ...OPERATOR, visibility, currentVisibility: () => Promise.resolve(visibility) };
}

/**
 * For methods that cannot serve a limited reader. Authorization denies them first, unless their options are wrong.
 *
 * @throws ConnectError if the visibility is limited.
 */
export function requireFull(visibility: Visibility): FullVisibility {
  if (!isLimited(visibility)) return visibility;
  throw toConnectError({
    code: Code.PermissionDenied,
    reason: visibility.within.tenant === undefined ? "SCOPE_MISSING" : "TENANT_TOKEN_DENIED",
    message: "This call is not available with a token that reads only some events.",
  });
}

function throwReadError(error: unknown): never {
  throw toReadError(error) ?? error;
}
