import { asciiSet, LETTERS_AND_DIGITS } from "../encoding/ascii.ts";
import { percentDecode, percentEncode } from "../encoding/percent.ts";
import { type Result } from "../reason.ts";
import { quote, reject } from "../violations.ts";
import { isTenantId, TENANT_ID_RULE } from "./tenant.ts";

/** A tenant token, by the parts of its name. */
export interface TokenName {
  readonly tenant: string;
  readonly id: bigint;
}

/** The `parent` that stands for every tenant. */
export const ALL_TENANTS = "tenants/-";

const KEPT = /* @__PURE__ */ asciiSet(`${LETTERS_AND_DIGITS}._:-`);

/**
 * Returns a tenant's resource name, such as "tenants/auth0%7C123" for "auth0|123". Every byte but ASCII letters, digits
 * and `._:-` is percent-encoded in upper case. For a text that is no tenant id, the server rejects the result.
 */
export function formatTenantName(id: string): string {
  // No text may give ALL_TENANTS.
  return `tenants/${id === "-" ? "%2D" : percentEncode(id, KEPT)}`;
}

/**
 * Returns the tenant's id in a name that starts with "tenants/{tenant}", such as a token's or a delivery's. Undefined for
 * any other name, and for any spelling but that of {@link formatTenantName}.
 */
export function tenantIdIn(name: string): string | undefined {
  const [prefix, encoded = ""] = /^tenants\/([^/]+)/.exec(name) ?? [];
  const id = percentDecode(encoded);
  return id !== undefined && isTenantId(id) && formatTenantName(id) === prefix ? id : undefined;
}

/** Returns the id in `tenants/{tenant}`, or INVALID_NAME on `field`. {@link ALL_TENANTS} names none. */
export function parseTenantName(name: string, field = "name"): Result<string> {
  const id = tenantIdIn(name);
  if (id !== undefined && formatTenantName(id) === name) return { ok: true, value: id };
  const description = `${quote(name)} is not a tenant name. Use tenants/{id}, with an id of ${TENANT_ID_RULE}. ${SPELLING}`;
  return reject(field, "INVALID_NAME", description);
}

/** Tells a caller how to write a tenant's id in a name. */
export const SPELLING =
  "Percent-encode every character of the tenant's id but ASCII letters, digits and . _ : - in upper case, as in tenants/auth0%7C123.";

export function formatTokenName({ tenant, id }: TokenName): string {
  return `${formatTenantName(tenant)}/tokens/${id}`;
}

/** Parses `tenants/{tenant}/tokens/{number}`, or returns INVALID_NAME on the field "name". */
export function parseTokenName(name: string): Result<TokenName> {
  const [, parent = "", id] = /^(.*)\/tokens\/([1-9]\d{0,17})$/.exec(name) ?? [];
  const tenant = parseTenantName(parent);
  if (tenant.ok) return { ok: true, value: { tenant: tenant.value, id: BigInt(id!) } };
  // The name is not quoted, because it may be a secret that was passed by mistake.
  return reject("name", "INVALID_NAME", "This is not a token name. Use tenants/{tenant}/tokens/{id}.");
}
