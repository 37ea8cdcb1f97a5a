import {
  createSigningKeys,
  findSigningKeys,
  type KeyOwner,
  type ViewerKey,
} from "#postgres/tenants/viewer-keys.ts";
import { createSharedQuery } from "../auth/shared-query.ts";
import { type ServerContext } from "../context.ts";

/**
 * Returns the key that signs an owner's next viewer token, and creates one if necessary.
 *
 * @throws ConnectError UNAVAILABLE.
 */
export type SigningKeyOf = (owner: KeyOwner) => Promise<ViewerKey>;

const PAUSE_MS = 5;

/**
 * Concurrent calls share their statements, so a burst of page views takes no admin permits. Keys are not cached, because
 * another server may have just revoked one.
 */
export function createSigningKeyOf(context: Pick<ServerContext, "adminDatabase" | "log">): SigningKeyOf {
  const share = (run: typeof findSigningKeys) =>
    createSharedQuery({
      async run(owners: readonly KeyOwner[]) {
        const distinct = new Map(owners.map((owner) => [nameOf(owner), owner]));
        const keys = await run(context.adminDatabase, [...distinct.values()]);
        return new Map(keys.map((key) => [nameOf(key), key]));
      },
      pauseMs: PAUSE_MS,
      onFailure: (error) => context.log.scope("tokens").warn("Cannot create viewer tokens", { error }),
    });
  const find = share(findSigningKeys);
  const create = share(createSigningKeys);

  return async (owner) => (await find(owner)).get(nameOf(owner)) ?? (await create(owner)).get(nameOf(owner))!;
}

function nameOf({ tenant, apiKeyHash }: KeyOwner): string {
  return JSON.stringify([tenant, apiKeyHash?.toHex()]);
}
