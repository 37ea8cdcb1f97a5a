import { createSigningKeys, findSigningKeys, type ViewerKey } from "#postgres/tenants/viewer-keys.ts";
import { createSharedQuery } from "../auth/shared-query.ts";
import { type ServerContext } from "../context.ts";

/**
 * Returns the key that signs a tenant's next viewer token, and creates one if necessary.
 *
 * @throws ConnectError UNAVAILABLE.
 */
export type SigningKeyOf = (tenant: string) => Promise<ViewerKey>;

const PAUSE_MS = 5;

/**
 * Concurrent calls share their statements, so a burst of page views takes no admin permits. Keys are not cached, because
 * another server may have just revoked one.
 */
export function createSigningKeyOf(context: ServerContext): SigningKeyOf {
  const share = (run: typeof findSigningKeys) =>
    createSharedQuery({
      async run(tenants: readonly string[]) {
        const keys = await run(context.adminDatabase, [...new Set(tenants)]);
        return new Map(keys.map((key) => [key.tenant, key]));
      },
      pauseMs: PAUSE_MS,
      onFailure: (error) => context.log.scope("tokens").warn("Cannot create viewer tokens", { error }),
    });
  const find = share(findSigningKeys);
  const create = share(createSigningKeys);

  return async (tenant) => (await find(tenant)).get(tenant) ?? (await create(tenant)).get(tenant)!;
}
