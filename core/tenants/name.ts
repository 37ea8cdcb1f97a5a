import { type Result } from "../reason.ts";
import { quote, reject } from "../violations.ts";
import { isTenantId } from "./tenant.ts";

/** A tenant token, by the parts of its name. */
export interface TokenName {
  readonly tenant: string;
  readonly id: bigint;
}

export function formatTenantName(id: string): string {
  return `tenants/${id}`;
}

/** Returns the id in `tenants/{tenant}`, or INVALID_NAME on `field`. `tenants/-` stands for all, and names none. */
export function parseTenantName(name: string, field = "name"): Result<string> {
  const [, id = ""] = /^tenants\/(.*)$/.exec(name) ?? [];
  if (isTenantId(id) && id !== "-") return { ok: true, value: id };
  const description = `${quote(name)} is not a tenant name. Use tenants/{id}, with an id of 1 to 128 letters, digits and . _ : -`;
  return reject(field, "INVALID_NAME", description);
}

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
