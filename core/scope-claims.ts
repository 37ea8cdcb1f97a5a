import { isSubscriptionId } from "./subscriptions/name.ts";

/** Every scope that a token can carry. */
export const SCOPES = [
  "events.write",
  "events.read",
  "admin.read",
  "admin.write",
  "subscriptions.read",
  "subscriptions.write",
  "deliveries.pull",
  "types.write",
  "tenants.read",
  "tenants.write",
  "events.erase",
  "keys.read",
  "keys.write",
  "sources.read",
  "sources.write",
] as const;

/** One of SCOPES. */
export type Scope = (typeof SCOPES)[number];

const INCLUDED_IN: Readonly<Partial<Record<Scope, Scope>>> = {
  "admin.read": "admin.write",
  "subscriptions.read": "subscriptions.write",
  "tenants.read": "tenants.write",
  "keys.read": "keys.write",
  "sources.read": "sources.write",
};

const PULL_PREFIX = "deliveries.pull:";

/** The scope `deliveries.pull`, limited to the subscription with this id. */
export type PullScope = `${typeof PULL_PREFIX}${string}`;

/** Whether a scope is `deliveries.pull:ID` with a valid subscription id. */
export function isPullScope(scope: string): scope is PullScope {
  return scope.startsWith(PULL_PREFIX) && isSubscriptionId(scope.slice(PULL_PREFIX.length));
}

/** Whether a token's scopes include the needed one, itself or as part of a wider one. */
export function includesScope(granted: ReadonlySet<string>, needed: Scope | PullScope): boolean {
  const wider = isPullScope(needed) ? "deliveries.pull" : INCLUDED_IN[needed];
  return granted.has(needed) || (wider !== undefined && granted.has(wider));
}

/** Where a token keeps its scopes. */
export interface ScopeClaims {
  /** Claim names, or dotted paths to nested claims, such as `realm_access.roles`. */
  readonly names: readonly string[];
  /** Only values with this prefix count, and it is removed from them. */
  readonly prefix: string;
}

/** `scope` is the standard claim (RFC 9068). Entra ID and Okta use `scp`. */
export const DEFAULT_SCOPE_CLAIMS: ScopeClaims = { names: ["scope", "scp"], prefix: "" };

/**
 * Returns the distinct scopes in a token's claims. A claim is either text with scopes separated by spaces, or an array
 * with one scope per item. Anything else grants nothing.
 */
export function readScopes(claims: unknown, { names, prefix }: ScopeClaims): readonly string[] {
  const values = names.flatMap((name): readonly unknown[] => {
    const claim = claimAt(claims, name);
    // Items are not split, so that a group named "no admin.write" grants nothing.
    return typeof claim === "string" ? claim.split(" ") : Array.isArray(claim) ? claim : [];
  });
  const scopes = values.flatMap((value) =>
    typeof value === "string" && value !== prefix && value.startsWith(prefix)
      ? [value.slice(prefix.length)]
      : [],
  );
  return [...new Set(scopes)];
}

/** A name may itself contain dots, as URLs do, so the longest name that exists wins at each level. */
function claimAt(parent: unknown, path: string): unknown {
  if (typeof parent !== "object" || parent === null) return undefined;
  for (let end = path.length; end > 0; end = path.lastIndexOf(".", end - 1)) {
    const name = path.slice(0, end);
    if (!Object.hasOwn(parent, name)) continue;
    const value: unknown = Reflect.get(parent, name);
    return end === path.length ? value : claimAt(value, path.slice(end + 1));
  }
  return undefined;
}
