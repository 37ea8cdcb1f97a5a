import { type HandlerContext } from "@connectrpc/connect";
import { ALL_EVENTS, type Visibility } from "#core/tenants/visibility.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type PublicTypes } from "#postgres/event-types/public-types.ts";
import { readCursorKey } from "#postgres/tenants/cursor-key.ts";
import { tenantIdOf } from "../auth/auth.ts";
import { toReadError } from "../rpc/read-errors.ts";
import { createCursorCipher, type CursorCipher } from "./cursor-cipher.ts";

/** What the caller of an RPC may see, and the cipher of its cursors and page tokens. */
export interface Viewer extends CursorCipher {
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

/** The operator sees every event, and its cursors are not encrypted. */
export const OPERATOR: Viewer = {
  visibility: ALL_EVENTS,
  currentVisibility: () => Promise.resolve(ALL_EVENTS),
  encrypt: (cursor) => cursor,
  decrypt: (text) => text,
};

/** Creates the function that tells a handler what its caller may see. */
export function createViewerOf(database: Database, types: PublicTypes): ViewerOf {
  let key: Uint8Array | undefined;
  return async (context) => {
    const tenant = tenantIdOf(context);
    if (tenant === undefined) return OPERATOR;
    key ??= await readCursorKey(database).catch(throwReadError);
    let visibility = { tenant, publicTypes: await types.current().catch(throwReadError) };
    return {
      ...createCursorCipher(key, tenant),
      visibility,
      async currentVisibility() {
        const publicTypes = await types.current().catch(throwReadError);
        if (publicTypes !== visibility.publicTypes) visibility = { tenant, publicTypes };
        return visibility;
      },
    };
  };
}

function throwReadError(error: unknown): never {
  throw toReadError(error) ?? error;
}
