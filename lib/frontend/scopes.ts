import {
  NARROWABLE_SCOPES,
  type NarrowableScope,
  type NarrowScope,
  type Scope,
  SCOPES,
  splitScope,
} from "#core/scope-claims.ts";

// What the CLI and the console both say about scopes.

export { SCOPES, splitScope };

/** What a scope allows, for someone who chooses the scopes of a key. */
export interface ScopeExplanation {
  readonly allows: string;
  /** It can destroy something that cannot be brought back. */
  readonly isIrreversible?: true;
}

const EXPLANATIONS: Readonly<Record<Scope, ScopeExplanation>> = {
  "events.write": { allows: "Publish events with any source" },
  "events.read": { allows: "Search, follow and export events, with their payloads" },
  "admin.read": { allows: "See dead letters with payloads, consumer groups, outboxes and the audit log" },
  "admin.write": {
    allows: "Replay dead letters, skip records and discard outbox entries",
    isIrreversible: true,
  },
  "subscriptions.read": { allows: "See subscriptions and their deliveries" },
  "subscriptions.write": {
    allows: "Manage deliveries, and change and delete subscriptions",
    isIrreversible: true,
  },
  "deliveries.pull": { allows: "Pull and acknowledge the events of any pull subscription" },
  "types.write": { allows: "Describe event types, and show them to tenants" },
  "tenants.read": { allows: "See tenants, their limits and their tokens, without the secrets" },
  "tenants.write": { allows: "Issue tenant tokens, and change and delete tenants", isIrreversible: true },
  "events.erase": { allows: "Erase the content of stored events", isIrreversible: true },
  "keys.read": { allows: "See API keys, without the secrets" },
  "keys.write": { allows: "Create API keys, and delete any of them", isIrreversible: true },
  "sources.read": { allows: "See webhook sources and their rejected requests" },
  "sources.write": { allows: "Change and delete webhook sources", isIrreversible: true },
  "viewers.write": { allows: "Issue viewer tokens for readable types, and revoke all viewer tokens" },
};

const NARROW_EXPLANATIONS: Readonly<Record<NarrowableScope, string>> = {
  "events.write": "Publish events with this source only",
  "events.read": "Search, follow and export events of this type only",
  "deliveries.pull": "Pull and acknowledge the events of this subscription only",
};

/** Says what a scope allows. */
export function explainScope(scope: Scope | NarrowScope): ScopeExplanation {
  const narrow = splitScope(scope);
  return narrow ? { allows: NARROW_EXPLANATIONS[narrow.full] } : EXPLANATIONS[scope as Scope];
}

/** A scope that lets one service act as another, and that a service should have only in its narrow form. */
export interface WideScope {
  readonly scope: NarrowableScope;
  /** How a list marks a key that has it. */
  readonly label: string;
}

const WIDE_SCOPES: readonly WideScope[] = [
  { scope: "events.write", label: "Publishes as any source" },
  { scope: "deliveries.pull", label: "Pulls every subscription" },
];

/** The wide scopes among those of a key. */
export function wideScopesIn(scopes: readonly string[]): readonly WideScope[] {
  return WIDE_SCOPES.filter(({ scope }) => scopes.includes(scope));
}

const READS_DEAD_LETTERS = "reads the dead letters of every type, with their payloads";

/** For each kind of narrow scope, the scopes that reach past its limit, with what a key then does. */
const LIFTED_BY: Readonly<Record<NarrowableScope, Partial<Record<Scope, string>>>> = {
  "events.write": { "events.write": "publishes as any source" },
  "events.read": {
    "events.read": "reads every type",
    "admin.read": READS_DEAD_LETTERS,
    "admin.write": READS_DEAD_LETTERS,
    "deliveries.pull": "pulls the events of every subscription, whatever their type",
    "events.erase": "finds and erases events of every type",
  },
  "deliveries.pull": { "deliveries.pull": "pulls every subscription" },
};

/** A prefix that ends before it has named anything, such as `/*` or `https://*`. */
const ANY_SOURCE = /^events\.write:((?:https?:?|urn:?)?\/*)\*$/i;

/** A sentence for each way in which a key reaches further than its narrow scopes suggest. */
export function warningsAbout(scopes: readonly string[]): string[] {
  const lifted = NARROWABLE_SCOPES.flatMap((full) => {
    const narrow = scopes.filter((scope) => splitScope(scope)?.full === full).join(", ");
    return Object.entries(LIFTED_BY[full])
      .filter(([scope]) => narrow !== "" && scopes.includes(scope))
      .map(([scope, reach]) => `${scope} lifts the limit of ${narrow}: the key ${reach}.`);
  });
  const broad = scopes.flatMap((scope) => {
    const prefix = ANY_SOURCE.exec(scope)?.[1];
    return prefix && !scopes.includes("events.write")
      ? [
          `${scope} allows every source that begins with "${prefix}", so the key can publish as other services.`,
        ]
      : [];
  });
  return [...lifted, ...broad];
}

/** How a list marks a key with these scopes. */
export function labelsOf(scopes: readonly string[]): string[] {
  const labels = wideScopesIn(scopes).map(({ label }) => label);
  return warningsAbout(scopes).length > 0 ? [...labels, "Wider than it looks"] : labels;
}

/** The scopes of common kinds of key, by name. */
export const SCOPE_PRESETS: ReadonlyMap<string, readonly Scope[]> = new Map<string, readonly Scope[]>([
  ["publisher", ["events.write"]],
  ["consumer", ["deliveries.pull"]],
  ["read-only", SCOPES.filter((scope) => scope.endsWith(".read"))],
]);
