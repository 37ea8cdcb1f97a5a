import { type HandlerContext, type ServiceImpl } from "@connectrpc/connect";
import { parseTenantName } from "#core/tenants/name.ts";
import { HOUR_MS } from "#core/time-units.ts";
import { type CreateViewerTokenRequest, type TenantService } from "#gen/weir/v1/tenant_pb.ts";
import { type KeyOwner } from "#postgres/tenants/viewer-keys.ts";
import { callerOf, requireScope } from "../auth/auth.ts";
import { ADMIN_KEY_ID } from "../keys/admin-key.ts";
import { createRequestFields, type RequestFields } from "../rpc/fields/fields.ts";
import { fromMillis } from "../rpc/mappers.ts";
import { type SigningKeyOf } from "./signing-keys.ts";
import { readViewerFilter, readViewerTypes } from "./viewer-filter.ts";
import { signViewerSecret } from "./viewer-secret.ts";

const TTL_RANGE = { min: 1_000, max: HOUR_MS };
const DEFAULT_TTL_MS = 15 * 60_000;

/** Implements TenantService/CreateViewerToken. */
export function viewerTokenCreator(
  signingKeyOf: SigningKeyOf,
): ServiceImpl<typeof TenantService>["createViewerToken"] {
  return async (request, context) => {
    const fields = createRequestFields();
    const hasTenant = request.parent !== "";
    const owner = (hasTenant ? ownerWithTenant : ownerWithoutTenant)(request, context, fields);
    const filter = fields.take(readViewerFilter(request.filter));
    const ttlMs = fields.duration("ttl", request.ttl, TTL_RANGE) ?? DEFAULT_TTL_MS;
    fields.throwIfInvalid();
    const key = await signingKeyOf(owner!);
    // Without a tenant, the token reads with its creator's rights, so it must not outlast them.
    const expiresAt = Math.floor(
      Math.min(Date.now() + ttlMs, hasTenant ? Infinity : callerOf(context).expiresAt),
    );
    return {
      secret: signViewerSecret(key, { filter: filter!, types: request.types, expiresAt }),
      expireTime: fromMillis(expiresAt),
    };
  };
}

function ownerWithTenant(
  { parent, types }: CreateViewerTokenRequest,
  context: HandlerContext,
  fields: RequestFields,
): KeyOwner | undefined {
  requireScope(context, "tenants.write");
  requireScope(context, "events.read");
  // If both were allowed, a parent that is empty by mistake would widen the token to every tenant.
  if (types.length > 0)
    fields.check(
      "types",
      "A tenant's viewer reads the public types. To narrow them, test type in the filter.",
    );
  const tenant = fields.take(parseTenantName(parent, "parent"));
  return tenant === undefined ? undefined : { tenant, apiKeyHash: null };
}

function ownerWithoutTenant(
  { types }: CreateViewerTokenRequest,
  context: HandlerContext,
  fields: RequestFields,
): KeyOwner | undefined {
  if (types.length === 0) {
    fields.add(
      "parent",
      "INVALID_NAME",
      "Use tenants/{tenant}. For a token without a tenant, set types instead.",
    );
    return undefined;
  }
  requireScope(context, "viewers.write");
  for (const type of fields.take(readViewerTypes(types)) ?? []) requireScope(context, `events.read:${type}`);
  const { key } = callerOf(context);
  return { tenant: null, apiKeyHash: key === undefined || key.id === ADMIN_KEY_ID ? null : key.hash };
}
