import {
  type NarrowableScope,
  type NarrowScope,
  type Scope,
  SCOPES,
  splitScope,
} from "../core/scope-claims.ts";

// What the CLI and the console both say about scopes. These are not exports of the package.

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
  "admin.read": { allows: "See dead letters with payloads, consumers, outboxes and the audit log" },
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
  "sources.read": { allows: "See inbound webhooks and what they reject" },
  "sources.write": { allows: "Change and delete inbound webhooks", isIrreversible: true },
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

/** The scopes of common kinds of key, by name. */
export const SCOPE_PRESETS: ReadonlyMap<string, readonly Scope[]> = new Map<string, readonly Scope[]>([
  ["publisher", ["events.write"]],
  ["consumer", ["deliveries.pull"]],
  ["read-only", SCOPES.filter((scope) => scope.endsWith(".read"))],
]);
