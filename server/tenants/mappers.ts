import { create } from "@bufbuild/protobuf";
import { limitName, MAX_TENANT_LIMIT, TENANT_LIMITS, type TenantLimits } from "#core/tenants/limits.ts";
import { type Tenant, TenantSchema, type TenantToken, TenantTokenSchema } from "#gen/weir/v1/tenant_pb.ts";
import { type TenantHealth } from "#postgres/subscriptions/read.ts";
import { type TenantChanges, type TenantView } from "#postgres/tenants/tenants.ts";
import { type TokenRow } from "#postgres/tenants/tokens.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";
import { fromMicros } from "../rpc/mappers.ts";
import { readUpdateMask } from "../rpc/fields/update-mask.ts";
import { formatTenantName, formatTokenName } from "#core/tenants/name.ts";

const MAX_LABEL_LENGTH = 200;
const PATHS = ["display_name", "limits", ...TENANT_LIMITS.map((limit) => `limits.${limitName(limit)}`)];

export function toTenantMessage(
  { id, ...view }: TenantView,
  health: TenantHealth | undefined,
  defaults: TenantLimits,
): Tenant {
  const effectiveLimits = { ...defaults, ...view.limits };
  return create(TenantSchema, { ...view, ...health, name: formatTenantName(id), effectiveLimits });
}

export function toTokenMessage(row: TokenRow): TenantToken {
  return create(TenantTokenSchema, {
    name: formatTokenName(row),
    description: row.description,
    readOnly: row.readOnly,
    createTime: fromMicros(row.createdAt),
    expireTime: fromMicros(row.expiresAt),
  });
}

/** Returns what is wrong with a text that must be one short line, if anything is. */
export function checkLabel(text: string): string | undefined {
  if (text.length <= MAX_LABEL_LENGTH && !/\p{Cc}/u.test(text)) return undefined;
  return `Use at most ${MAX_LABEL_LENGTH} characters, without line breaks or other control characters.`;
}

/**
 * Returns the fields of `tenant` that the mask selects.
 *
 * @throws ConnectError listing every violation.
 */
export function readChanges({ displayName, limits }: Tenant, mask: readonly string[]): TenantChanges {
  const fields = createRequestFields();
  const selects = readUpdateMask(mask, PATHS, fields);
  const hasName = selects("display_name", displayName !== "");
  if (hasName) fields.check("tenant.display_name", checkLabel(displayName));
  const changed = TENANT_LIMITS.flatMap((limit) => {
    const [value, path] = [limits?.[limit] ?? null, `limits.${limitName(limit)}`];
    if (!selects(path, value !== null)) return [];
    if (value !== null && (value < 0 || value > MAX_TENANT_LIMIT))
      fields.check(`tenant.${path}`, `Must be from 0 to ${MAX_TENANT_LIMIT}, but is ${value}.`);
    return [[limit, value] as const];
  });
  fields.throwIfInvalid();
  return { ...(hasName && { displayName }), limits: Object.fromEntries(changed) };
}
