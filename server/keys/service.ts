import { create } from "@bufbuild/protobuf";
import { Code, type ServiceImpl } from "@connectrpc/connect";
import { API_KEY_PREFIX, formatApiKeyName, isApiKeyId, parseApiKeyName } from "#core/api-keys.ts";
import { type NarrowScope, type Scope, scopeProblem } from "#core/scope-claims.ts";
import { ID_RULE } from "#core/subscriptions/name.ts";
import {
  type ApiKey,
  ApiKeySchema,
  type ApiKeyService,
  type CreateApiKeyRequest,
} from "#gen/weir/admin/v1/api_key_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { createKey, deleteKey, type KeyRow, listKeys, MAX_KEYS, type NewKey } from "#postgres/keys/keys.ts";
import { callerOf, requireScope } from "../auth/auth.ts";
import { createSecret } from "../auth/secrets.ts";
import { type AdminLimiter } from "../rpc/admin-limiter.ts";
import { callKey } from "../rpc/call.ts";
import { toConnectError, valueOf } from "../rpc/errors.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";
import { idTokens, readPage } from "../rpc/fields/pages.ts";
import { fromMicros, fromOptionalMicros, toMicros } from "../rpc/mappers.ts";
import { checkLabel } from "../tenants/mappers.ts";
import { type KeyVerifier } from "./verifier.ts";

/** Dependencies of ApiKeyService. */
export interface ApiKeyServiceOptions {
  readonly database: Database;
  readonly withPermit: AdminLimiter;
  readonly refresh: KeyVerifier["refresh"];
}

const MAX_SCOPES = 50;

/** Implements weir.admin.v1.ApiKeyService. */
export function createApiKeyService(options: ApiKeyServiceOptions): ServiceImpl<typeof ApiKeyService> {
  const { database, withPermit, refresh } = options;
  return {
    async createApiKey(request, context) {
      const values = readKey(request);
      for (const scope of values.scopes) requireScope(context, scope as Scope | NarrowScope);
      const { secret, hash } = createSecret(API_KEY_PREFIX);
      const row = await withPermit(context, () => createKey(database, { ...values, hash }));
      if (row === "exists") {
        const message = `${formatApiKeyName(values.id)} already exists. Choose another id, or delete that key first.`;
        throw toConnectError({ code: Code.AlreadyExists, reason: "API_KEY_EXISTS", message });
      }
      if (row === "limit") {
        const message = `There are already ${MAX_KEYS} API keys, which is the limit. Delete those that are unused or expired.`;
        throw toConnectError({ code: Code.FailedPrecondition, reason: "API_KEY_LIMIT", message });
      }
      return { apiKey: toKeyMessage(row), secret };
    },

    async listApiKeys(request, context) {
      const { after = "", limit, toPage } = readPage(request, idTokens(isApiKeyId));
      const rows = await withPermit(context, (signal) => listKeys(database, { after, limit }, signal));
      const { items, nextPageToken } = toPage(rows, ({ id }) => id);
      return { apiKeys: items.map(toKeyMessage), nextPageToken };
    },

    getCurrentApiKey(_, context) {
      const { key } = callerOf(context);
      if (key !== undefined) return { apiKey: toKeyMessage(key) };
      const message = "This call describes an API key, and the token is not one.";
      throw toConnectError({ code: Code.NotFound, reason: "API_KEY_NOT_FOUND", message });
    },

    async deleteApiKey({ name }, context) {
      const id = valueOf(parseApiKeyName(name));
      const row = await withPermit(context, () => deleteKey(database, id));
      await refresh(id, context.values.get(callKey));
      if (row !== undefined) return { apiKey: toKeyMessage(row) };
      const message = `${name} does not exist. It may have been deleted.`;
      throw toConnectError({ code: Code.NotFound, reason: "API_KEY_NOT_FOUND", message });
    },
  };
}

/** @throws ConnectError listing every violation. */
function readKey({ apiKeyId: id, apiKey = create(ApiKeySchema) }: CreateApiKeyRequest): Omit<NewKey, "hash"> {
  const fields = createRequestFields();
  const { description, expireTime } = apiKey;
  if (!isApiKeyId(id)) fields.check("api_key_id", `Use ${ID_RULE}.`);
  const scopes = [...new Set(apiKey.scopes)];
  for (const problem of scopes.slice(0, MAX_SCOPES).map(scopeProblem))
    fields.check("api_key.scopes", problem);
  if (scopes.length === 0 || scopes.length > MAX_SCOPES)
    fields.check("api_key.scopes", `Give the key 1 to ${MAX_SCOPES} scopes, such as events.write:/billing.`);
  fields.check("api_key.description", checkLabel(description));
  const expiresAt = expireTime === undefined ? null : (toMicros(expireTime) ?? 0n);
  if (expiresAt !== null && expiresAt <= BigInt(Date.now()) * 1_000n)
    fields.check(
      "api_key.expire_time",
      "Use a time in the future, up to the year 9999, or none for a key that lasts.",
    );
  fields.throwIfInvalid();
  return { id, scopes, description, expiresAt };
}

function toKeyMessage(row: KeyRow): ApiKey {
  return create(ApiKeySchema, {
    name: formatApiKeyName(row.id),
    scopes: row.scopes,
    description: row.description,
    expireTime: fromOptionalMicros(row.expiresAt),
    createTime: fromMicros(row.createdAt),
    lastUseTime: fromOptionalMicros(row.lastUsedAt),
  });
}
