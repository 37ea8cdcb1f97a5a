import { isSubscriptionId } from "./subscriptions/name.ts";
import { quote } from "./violations.ts";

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
  "viewers.write",
] as const;

/** One of SCOPES. */
export type Scope = (typeof SCOPES)[number];

const INCLUDED_IN: Readonly<Partial<Record<Scope | NarrowScope, Scope>>> = {
  "admin.read": "admin.write",
  "subscriptions.read": "subscriptions.write",
  "tenants.read": "tenants.write",
  "keys.read": "keys.write",
  "sources.read": "sources.write",
};

/** The scopes that have a narrow form. */
export const NARROWABLE_SCOPES = ["events.write", "events.read", "deliveries.pull"] as const;

/** One of NARROWABLE_SCOPES. */
export type NarrowableScope = (typeof NARROWABLE_SCOPES)[number];

/** A scope that is limited by a pattern: to some sources, to some event types, or to one subscription. */
export type NarrowScope = `${NarrowableScope}:${string}`;

const PREFIX_RULE = 'or a prefix and one final "*", in at most 1024 characters';

const PATTERNS: Readonly<Record<NarrowableScope, { isValid: (text: string) => boolean; rule: string }>> = {
  "events.write": {
    isValid: (text) => /^[\w.~:/?#[\]@!$&'()+,;=%-]{1,1024}\*?$/.test(text),
    rule: `a source, ${PREFIX_RULE} of a URI, such as /billing or /billing/*`,
  },
  "events.read": {
    isValid: (text) => /^[^\s*\p{Cc}\p{Cs}]{1,1024}\*?$/u.test(text),
    rule: `an event type, ${PREFIX_RULE} without white space, such as com.acme.order.*`,
  },
  "deliveries.pull": { isValid: isSubscriptionId, rule: "the id of one subscription, such as invoices" },
};

/** Splits a narrow scope at its first colon, without checking the pattern. Returns undefined for any other text. */
export function splitScope(
  text: string,
): { readonly full: NarrowableScope; readonly pattern: string } | undefined {
  const full = NARROWABLE_SCOPES.find((each) => text.startsWith(`${each}:`));
  return full && { full, pattern: text.slice(full.length + 1) };
}

/** Whether a text is one of SCOPES, or a narrow scope with a valid pattern. Nothing else grants anything. */
export function isKnownScope(text: string): text is Scope | NarrowScope {
  const narrow = splitScope(text);
  return narrow ? PATTERNS[narrow.full].isValid(narrow.pattern) : SCOPES.some((scope) => scope === text);
}

/** Says how to correct a text that is not a scope. */
export function scopeAdvice(text: string): string {
  const full = splitScope(text)?.full;
  return full === undefined
    ? `Use ${SCOPES.join(", ")}, events.write:SOURCE, events.read:TYPE or deliveries.pull:ID.`
    : `After the colon, put ${PATTERNS[full].rule}. To allow all, use ${full} alone.`;
}

/** Says why a text is not a scope and how to correct it, or returns undefined if it is one. */
export function scopeProblem(text: string): string | undefined {
  return isKnownScope(text) ? undefined : `${quote(text)} is not a scope. ${scopeAdvice(text)}`;
}

/** The sorted patterns to which a token's scope is limited, of which it may have none. Undefined if it has the full scope. */
export function patternsOf(granted: ReadonlySet<string>, scope: Scope): readonly string[] | undefined {
  if (includesScope(granted, scope)) return undefined;
  const prefix = `${scope}:`;
  return [...granted]
    .filter((each) => each.startsWith(prefix) && isKnownScope(each))
    .map((each) => each.slice(prefix.length))
    .toSorted();
}

/** Whether a value equals the pattern, or begins with what precedes its final `*`. Nothing is normalised. */
export function matchesPattern(pattern: string, value: string): boolean {
  return pattern.endsWith("*") ? value.startsWith(pattern.slice(0, -1)) : value === pattern;
}

/** Whether a token's scopes include the needed one, itself or as part of a wider one. */
export function includesScope(granted: ReadonlySet<string>, needed: Scope | NarrowScope): boolean {
  if (granted.has(needed)) return true;
  const wider = INCLUDED_IN[needed];
  if (wider !== undefined) return granted.has(wider);
  const narrow = splitScope(needed);
  if (narrow === undefined) return false;
  // A prefix contains no "*", so a pattern that matches another's text also matches all of its values.
  return patternsOf(granted, narrow.full)?.some((each) => matchesPattern(each, narrow.pattern)) ?? true;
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
