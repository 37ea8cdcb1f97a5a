import { isDeepStrictEqual } from "node:util";

import { type Subscription } from "../../../sdk/deliveries.ts";
import { type Change, type Wanted } from "./change.ts";
import {
  formatPath,
  includesPath,
  isSameFilter,
  type Path,
  SECRET_URL,
  type Setting,
  settingsOf,
  shortenedPathsOf,
  standInFor,
  WEBHOOK_URL,
  withSettingsOf,
  withValues,
} from "./fields.ts";

// Weir validates changes only for a token that may make them. For any other token, a dry run compares the settings here.

/** How a subscription differs from the wanted one, as far as its readable settings tell. */
export interface Comparison {
  /** For display only. Undefined if no difference was found. */
  readonly change: Change | undefined;
  readonly uncompared: readonly Path[];
}

/** Compares a wanted subscription with the stored one, if there is one, without calling Weir. */
export function compareWithStored(wanted: Wanted, before: Subscription | undefined): Comparison {
  const subscription = withoutSecrets(wanted.subscription);
  if (before === undefined) {
    const name = `${wanted.parent && `${wanted.parent}/`}subscriptions/${wanted.id}`;
    const after = { ...subscription, name };
    return { change: { action: "create", name, wanted, after, warnings: [] }, uncompared: [] };
  }

  const stored = settingsOf(before);
  const given = settingsOf(subscription);
  const shortened = shortenedPathsOf(before);
  if (includesPath(shortened, WEBHOOK_URL)) given.delete(formatPath(SECRET_URL));
  const differing: Path[] = [];
  const uncompared: Path[] = [];
  for (const [key, { path }] of new Map([...stored, ...given])) {
    const isUnavailable = includesPath(wanted.unavailable ?? [], path) && stored.has(key);
    const isSame = isUnavailable ? undefined : compare(stored.get(key), given.get(key), shortened);
    if (isSame === undefined) uncompared.push(path);
    else if (!isSame) differing.push(path);
  }
  if (differing.length === 0) return { change: undefined, uncompared };
  const change: Change = {
    action: "update",
    name: before.name,
    wanted: { ...wanted, unavailable: uncompared },
    before,
    after: withSettingsOf(before, subscription, differing),
    warnings: [],
    expired: { count: 0, isCapped: false },
  };
  return { change, uncompared };
}

/** Whether a setting is as wanted. Undefined if only Weir can tell. */
function compare(
  stored: Setting | undefined,
  given: Setting | undefined,
  shortened: readonly Path[],
): boolean | undefined {
  if (stored === undefined) return false;
  if (given === undefined) {
    const mayBeDefault = stored.path.length > 1 && stored.field.fieldKind !== "map";
    return mayBeDefault ? undefined : false;
  }
  const isPartlyKnown = stored.isSecret || given.isSecret || includesPath(shortened, stored.path);
  if (isPartlyKnown) return standInFor(stored) === standInFor(given) ? undefined : false;
  return isDeepStrictEqual(stored.value, given.value) || isSameFilter(given, stored);
}

/** Leaves out the secrets as a response does, so that a plan can print the result. */
function withoutSecrets(subscription: Subscription): Subscription {
  const secrets = [...settingsOf(subscription).values()].filter(({ isSecret }) => isSecret);
  return withValues(
    subscription,
    secrets.map((each) => [each.path, standInFor(each)]),
  );
}
