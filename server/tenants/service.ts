import { create } from "@bufbuild/protobuf";
import { Code, type ServiceImpl } from "@connectrpc/connect";
import { NO_DROP_LIMIT } from "#core/deliveries/drop-limit.ts";
import { formatTenantName, parseTenantName, parseTokenName } from "#core/tenants/name.ts";
import { isTenantId } from "#core/tenants/tenant.ts";
import { DAY_MS, HOUR_MS } from "#core/time-units.ts";
import { type Tenant, TenantSchema, type TenantService } from "#gen/weir/v1/tenant_pb.ts";
import { countDroppedWithTenant } from "#postgres/deliveries/drop-counts.ts";
import { readTenantHealth } from "#postgres/subscriptions/read.ts";
import { markForRemoval } from "#postgres/subscriptions/removals.ts";
import { changeSubscription, deleteSubscription } from "#postgres/subscriptions/store.ts";
import {
  deleteTenant,
  getTenant,
  listSubscriptionIds,
  listTenants,
  type TenantView,
  updateTenant,
} from "#postgres/tenants/tenants.ts";
import { createToken, deleteToken, deleteTokens, listTokens } from "#postgres/tenants/tokens.ts";
import { deleteKeysWithoutTenant } from "#postgres/tenants/viewer-keys.ts";
import { auditCleared, auditOutcome } from "../audit/interceptor.ts";
import { callerOf, requireScope } from "../auth/auth.ts";
import { type AdminContext } from "../context.ts";
import { checkDropLimit, readDropLimit } from "../deliveries/drop-limit.ts";
import { toConnectError, valueOf } from "../rpc/errors.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";
import { idTokens, readPage, SERIAL_TOKENS } from "../rpc/fields/pages.ts";
import { findCleared } from "../rpc/fields/update-mask.ts";
import { fromMillis } from "../rpc/mappers.ts";
import { viewerTokenCreator } from "./create-viewer.ts";
import { checkLabel, readChanges, toTenantMessage, toTokenMessage } from "./mappers.ts";
import { createSigningKeyOf } from "./signing-keys.ts";
import { generateSecret, NO_TENANT } from "./tokens.ts";

const TTL_RANGE = { min: 1_000, max: 366 * DAY_MS };

/** Implements weir.v1.TenantService. */
export function createTenantService(
  server: AdminContext<
    "config" | "log" | "queueDatabase" | "tenantTokens" | "linkBaseOf" | "webhookDefaults"
  >,
): ServiceImpl<typeof TenantService> {
  const { adminDatabase: database, adminLimiter: withPermit, tenantTokens, webhookDefaults } = server;

  async function describe(views: readonly TenantView[], signal?: AbortSignal): Promise<Tenant[]> {
    const ids = views.map(({ id }) => id);
    const health = await readTenantHealth(server.queueDatabase, ids, signal);
    return views.map((view) => toTenantMessage(view, health.get(view.id), server.config.tenants.limits));
  }

  async function show(id: string, signal?: AbortSignal): Promise<{ tenant: Tenant }> {
    const [tenant] = await describe([await getTenant(database, id, signal)], signal);
    return { tenant: tenant! };
  }

  return {
    async createTenantToken({ parent, ttl, readOnly, description }, context) {
      requireScope(context, "events.read");
      const tenant = valueOf(parseTenantName(parent, "parent"));
      const fields = createRequestFields();
      const ttlMs = fields.duration("ttl", ttl, TTL_RANGE) ?? HOUR_MS;
      fields.check("description", checkLabel(description));
      fields.throwIfInvalid();
      const createdAt = BigInt(Date.now()) * 1_000n;
      const { secret, hash } = generateSecret();
      const values = {
        tenant,
        hash,
        readOnly,
        description,
        createdAt,
        expiresAt: createdAt + BigInt(ttlMs) * 1_000n,
      };
      const token = toTokenMessage(await withPermit(context, () => createToken(database, values)));
      auditOutcome(context, { token: token.name });
      const { url, warning = "" } = server.linkBaseOf(context);
      return { token, secret, portalUrl: `${url}/portal/#token=${secret}`, urlWarning: warning };
    },

    createViewerToken: viewerTokenCreator(createSigningKeyOf(server)),

    async deleteViewerTokens(_, context) {
      await withPermit(context, () => deleteKeysWithoutTenant(database));
      tenantTokens.refresh(NO_TENANT);
      return {};
    },

    async listTenantTokens(request, context) {
      const tenant = valueOf(parseTenantName(request.parent, "parent"));
      const { after, limit, toPage } = readPage(request, SERIAL_TOKENS);
      const page = { before: after === undefined ? undefined : BigInt(after), limit };
      const rows = await withPermit(context, (signal) => listTokens(database, tenant, page, signal));
      const { items, nextPageToken } = toPage(rows, ({ id }) => String(id));
      return { tokens: items.map(toTokenMessage), nextPageToken };
    },

    async deleteTenantToken({ name }, context) {
      const token = valueOf(parseTokenName(name));
      const row = await withPermit(context, () => deleteToken(database, token));
      tenantTokens.refresh(token.tenant);
      if (row !== undefined) return { token: toTokenMessage(row) };
      const message = `${name} does not exist. It may have been deleted, or have expired.`;
      throw toConnectError({ code: Code.NotFound, reason: "TENANT_TOKEN_NOT_FOUND", message });
    },

    async deleteTenantTokens({ parent }, context) {
      const tenant = valueOf(parseTenantName(parent, "parent"));
      const count = await withPermit(context, () => deleteTokens(database, tenant));
      tenantTokens.refresh(tenant);
      auditOutcome(context, { count });
      return { count };
    },

    listTenants(request, context) {
      const fields = createRequestFields();
      fields.check("query", checkLabel(request.query));
      const { after = "", limit, toPage } = readPage(request, idTokens(isTenantId), fields);
      return withPermit(context, async (signal) => {
        const rows = await listTenants(database, { after, containing: request.query, limit }, signal);
        const { items, nextPageToken } = toPage(rows, ({ id }) => id);
        return { tenants: await describe(items, signal), nextPageToken };
      });
    },

    getTenant({ name }, context) {
      const id = valueOf(parseTenantName(name));
      return withPermit(context, (signal) => show(id, signal));
    },

    getCurrentTenant(_, context) {
      const { tenant, principal, expiresAt } = callerOf(context);
      if (tenant === undefined) {
        const message = "This call describes a tenant token, and the token is not one. Use GetTenant.";
        throw toConnectError({ code: Code.PermissionDenied, reason: "TENANT_TOKEN_REQUIRED", message });
      }
      const { id, displayName, limits, readOnly } = tenant;
      return {
        tenant: { name: formatTenantName(id), displayName, effectiveLimits: limits },
        token: { name: principal, readOnly, expireTime: fromMillis(expiresAt) },
        webhookDefaults,
      };
    },

    async updateTenant({ tenant = create(TenantSchema), updateMask }, context) {
      const id = valueOf(parseTenantName(tenant.name, "tenant.name"));
      const changes = readChanges(tenant, updateMask?.paths ?? []);
      return withPermit(context, async () => {
        const { displayName, limits } = await updateTenant(database, id, changes);
        tenantTokens.refresh(id);
        const { tenant: after } = await show(id);
        const before = create(TenantSchema, { displayName, limits });
        const cleared = findCleared(TenantSchema, updateMask?.paths ?? [], {
          before,
          request: tenant,
          after,
        });
        return { tenant: after, clearedFields: auditCleared(context, cleared) };
      });
    },

    deleteTenant(request, context) {
      const { name, dryRun = true } = request;
      const id = valueOf(parseTenantName(name));
      const dropLimit = readDropLimit(request, NO_DROP_LIMIT);
      return withPermit(context, async (signal) => {
        const { tokenCount, subscriptionCount } = await getTenant(database, id, signal);
        const dropped = await countDroppedWithTenant(server.queueDatabase, id);
        if (!dryRun)
          await checkDropLimit(
            dropLimit,
            "The deletion would drop",
            async () => dropped,
            "unfinished or failed",
          );
        auditOutcome(context, { tokenCount, subscriptionCount });
        if (!dryRun) {
          // Tokens first, so that the tenant does not add subscriptions meanwhile.
          await deleteTenant(database, id);
          tenantTokens.refresh(id);
          for (const subscription of await listSubscriptionIds(database, id)) {
            signal.throwIfAborted();
            await changeSubscription(
              database,
              { id: subscription, restriction: { tenant: id } },
              deleteSubscription,
            );
          }
          await markForRemoval(database, id);
        }
        return {
          tokenCount,
          subscriptionCount,
          cancelledDeliveries: dropped.count,
          cancelledDeliveriesCapped: dropped.isCapped,
          dryRun,
        };
      });
    },
  };
}
