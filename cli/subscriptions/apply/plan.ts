import { isDeepStrictEqual } from "node:util";
import { isFieldSet } from "@bufbuild/protobuf";

import { isAlertReceiver } from "../../../lib/frontend/deliveries/alerts.ts";
import { isFifoQueue } from "../../../lib/frontend/deliveries/urls.ts";
import { expectationKindOf } from "../../../lib/frontend/deliveries/expectations.ts";
import { type Subscription, type WeirDeliveryClient } from "../../../sdk/deliveries.ts";
import { WebhookSchema } from "../../../sdk/gen/weir/v1/subscription_pb.ts";
import { weirErrorOf } from "../../../sdk/index.ts";
import { Code, hasCode } from "../../command/failure.ts";
import { missingCredentialsIn } from "../format.ts";
import { create, listOwned, remove, validateUpdate } from "./calls.ts";
import { type Change, type Wanted } from "./change.ts";
import { compareWithStored } from "./compare.ts";
import {
  choicesIn,
  EXTRA_SECRET,
  formatPath,
  hasBehavior,
  includesPath,
  type Path,
  type Setting,
  settingsOf,
  SIGNING_SECRET,
  WEBHOOK_URL,
  withValues,
} from "./fields.ts";

/** Why a subscription cannot be as it is wanted. */
export interface Problem extends Pick<Wanted, "parent" | "id"> {
  readonly path: Path;
  readonly description: string;
}

/** A subscription that pruning leaves, and why, as a clause that follows its name. */
export interface Spared {
  readonly name: string;
  readonly reason: string;
}

/** What would make Weir's subscriptions the wanted ones. It must not be applied if it has problems. */
export interface Plan {
  /** Deletions are last, so that a replacement exists before the old subscription goes. */
  readonly changes: readonly Change[];
  readonly problems: readonly Problem[];
  /** How many of the owners' subscriptions stay although they are not wanted. */
  readonly others: number;
  /** The unwanted subscriptions that pruning leaves. */
  readonly spared: readonly Spared[];
  /** With {@link PlanRequest.comparesOnly}, the settings that may differ although no change has them. */
  readonly uncompared: readonly { readonly name: string; readonly paths: readonly Path[] }[];
}

export interface PlanRequest {
  readonly wanted: readonly Wanted[];
  /** The parents of the wanted subscriptions, and any others that should have none. */
  readonly owners: readonly string[];
  /** Delete these owners' other subscriptions, apart from those of `weir listen` and the {@link Plan.spared} ones. */
  readonly prune?: boolean | undefined;
  /** The caller is a tenant, who may prune what it has made itself. */
  readonly isTenant: boolean;
  /** Send every secret again, including that of an extra signature. */
  readonly updateSecrets?: boolean | undefined;
  /** Only read, and have Weir validate nothing. The plan can then be shown, but must not be applied. */
  readonly comparesOnly?: boolean;
}

type Report = (path: Path, description: string) => void;

const NO_VALUE = "Its value is needed.";

/** Compares the wanted subscriptions with Weir's, and has Weir validate them. It changes nothing. */
export async function planChanges(client: WeirDeliveryClient, request: PlanRequest): Promise<Plan> {
  const stored = new Map<string, Map<string, Subscription>>();
  for (const parent of request.owners) {
    const owned = await listOwned(client, parent);
    stored.set(parent, new Map(owned.map((each) => [each.name.split("/").at(-1)!, each])));
  }

  const changes: Change[] = [];
  const problems: Problem[] = [];
  const uncompared: Plan["uncompared"][number][] = [];
  const unchanged = new Set<string>();
  for (const wanted of request.wanted) {
    const { parent, id } = wanted;
    const before = stored.get(parent)!.get(id);
    stored.get(parent)!.delete(id);
    const found: Problem[] = [];
    const report: Report = (path, description) => found.push({ parent, id, path, description });
    const updateSecrets = request.updateSecrets === true;
    if (!request.comparesOnly) checkValues(wanted, before, updateSecrets, report);
    if (before !== undefined) checkFixedSettings(wanted.subscription, before, report);
    if (request.comparesOnly && found.length === 0) {
      const { change, uncompared: paths } = compareWithStored(wanted, before);
      if (change !== undefined) changes.push(change);
      if (paths.length > 0) uncompared.push({ name: before!.name, paths });
    } else if (found.length === 0) {
      const planned = before
        ? planUpdate(client, wanted, before, updateSecrets, unchanged, report)
        : planCreation(client, wanted);
      const change = await planned.catch((error: unknown) => reportViolations(error, report));
      if (change !== undefined) changes.push(change);
    }
    problems.push(...found);
  }

  const others = [...stored.values()].flatMap((owned) => [...owned.values()]);
  if (!request.prune)
    return {
      changes,
      problems,
      others: others.filter((each) => !isAlertReceiver(each)).length,
      spared: [],
      uncompared,
    };
  const spared: Spared[] = [];
  for (const other of others) {
    const reason = reasonToSpare(other, request);
    if (reason !== undefined) {
      spared.push({ name: other.name, reason });
      continue;
    }
    const before = request.comparesOnly
      ? other
      : (await remove(client, other, { validateOnly: true })).subscription!;
    changes.push({ action: "delete", name: other.name, before });
  }
  return { changes, problems, others: 0, spared, uncompared };
}

function reasonToSpare(subscription: Subscription, { isTenant }: PlanRequest): string | undefined {
  if (isAlertReceiver(subscription)) return "which receives Weir's alerts";
  const mayBeTenants = subscription.name.startsWith("tenants/") && !subscription.createdByOperator;
  return mayBeTenants && !isTenant ? "which the tenant may have made" : undefined;
}

async function planCreation(client: WeirDeliveryClient, wanted: Wanted): Promise<Change> {
  const { after, warnings } = await create(client, wanted, true);
  return { action: "create", name: after.name, wanted, after, warnings };
}

/** @param unchanged the {@link comparisonOf} each update so far that Weir found to change nothing. */
async function planUpdate(
  client: WeirDeliveryClient,
  wanted: Wanted,
  before: Subscription,
  updateSecrets: boolean,
  unchanged: Set<string>,
  report: Report,
): Promise<Change | undefined> {
  const { name, etag } = before;
  const was = settingsOf(before);
  const keepsExtraSecret = !updateSecrets && hasSameExtraSignature(wanted.subscription, before);
  const unavailable = [...(wanted.unavailable ?? []), ...(keepsExtraSecret ? [EXTRA_SECRET] : [])];
  // A secret comes back empty, or as the origin of its URL. Either keeps the stored one.
  const kept = unavailable.flatMap((path) => {
    const setting = was.get(formatPath(path));
    return setting === undefined ? [] : [[path, setting.value] as const];
  });
  const settings = withValues(withStoredDefaults(wanted.subscription, before), kept);
  const subscription = { ...settings, name, etag };
  const given = settingsOf(settings);
  const comparison = comparisonOf(wanted.parent, was, given);
  if (comparison !== undefined && unchanged.has(comparison)) return undefined;
  const { after, warnings, changesSecrets, expired } = await validateUpdate(client, subscription);
  const is = settingsOf(after);

  const [wasMissing, isMissing] = [missingPathsOf(before), missingPathsOf(after)];
  for (const path of unavailable) {
    if (includesPath(isMissing, path) && !includesPath(wasMissing, path))
      report(path, `${NO_VALUE} The origin changes, and credentials do not move with it.`);
  }
  const ignored = [...given].filter(([key]) => !is.has(key));
  for (const [, { path }] of ignored)
    report(path, "This has no effect with the other settings. Remove it, or change them.");
  for (const [key, { path, isSecret }] of is) {
    if (isSecret && !given.has(key) && !includesPath(unavailable, path))
      report(path, "Weir has this secret, and would keep it. Name its variable, as in {env: NAME}.");
  }

  const isSame =
    was.size === is.size &&
    [...was].every(([key, { value }]) => isDeepStrictEqual(value, is.get(key)?.value)) &&
    wasMissing.length === isMissing.length &&
    !changesSecrets &&
    !(updateSecrets && secretsOf(after).length > 0);
  if (isSame && ignored.length === 0 && comparison !== undefined) unchanged.add(comparison);
  return isSame
    ? undefined
    : {
        action: "update",
        name,
        wanted: { ...wanted, subscription, unavailable },
        before,
        after,
        warnings,
        expired,
      };
}

/**
 * Identifies all that Weir's validation of an update depends on, so that one answer serves the entries of a file that differ only
 * in their filters, descriptions and URLs' paths. Undefined if there are secrets, which only Weir can compare.
 */
function comparisonOf(parent: string, ...both: readonly ReadonlyMap<string, Setting>[]): string | undefined {
  if (both.some((settings) => [...settings.values()].some(({ isSecret }) => isSecret))) return undefined;
  const relevant = (key: string, value: unknown): unknown => {
    if (both.some((settings) => settings.get(key)?.value !== value)) return value;
    if (key === formatPath(WEBHOOK_URL)) return URL.parse(String(value))?.origin;
    return key === "filter" || key === "description" ? null : value;
  };
  return JSON.stringify([
    parent,
    ...both.map((settings) => [...settings].map(([key, { value }]) => [key, relevant(key, value)])),
  ]);
}

/** Whether both have an extra signature of one provider, with a secret of its own, which may have been rotated since. */
function hasSameExtraSignature(wanted: Subscription, before: Subscription): boolean {
  const [given, stored] = [withStoredDefaults(wanted, before), before].map(({ destination }) =>
    destination.case === "webhook" ? destination.value.extraSignature : undefined,
  );
  return Boolean(given?.secret && stored?.hasSecret) && given!.scheme?.provider === stored!.scheme?.provider;
}

/** What a tenant's webhook got from the operator's defaults stays as it is, unless another value is wanted. */
function withStoredDefaults(wanted: Subscription, { destination: stored }: Subscription): Subscription {
  if (wanted.destination.case !== "webhook" || stored.case !== "webhook") return wanted;
  const [value, was] = [{ ...wanted.destination.value }, stored.value];
  for (const field of WebhookSchema.fields.filter(({ name }) => was.defaultedFields.includes(name))) {
    const key = field.localName as keyof typeof was;
    if (key === "template" && value.format !== was.format) continue;
    // A file can have its own secret for the default scheme.
    if (key === "extraSignature" && value.extraSignature?.scheme === undefined)
      value.extraSignature = { ...was.extraSignature!, secret: value.extraSignature?.secret ?? "" };
    else if (!isFieldSet(value, field)) Object.assign(value, { [key]: was[key] });
  }
  return { ...wanted, destination: { case: "webhook", value } };
}

/** Reports the values that are not at hand, unless Weir has them already. */
function checkValues(
  { subscription, unavailable = [] }: Wanted,
  before: Subscription | undefined,
  updateSecrets: boolean,
  report: Report,
): void {
  for (const { path, value } of secretsOf(subscription)) {
    if (value === "" && !includesPath(unavailable, path)) report(path, "This secret is missing.");
  }
  if (before === undefined) {
    for (const path of unavailable) report(path, `${NO_VALUE} The subscription does not exist yet.`);
    return;
  }
  const was = settingsOf(before);
  for (const path of unavailable.filter((each) => !includesPath([SIGNING_SECRET], each))) {
    const stored = was.get(formatPath(path));
    if (stored === undefined) report(path, `${NO_VALUE} Weir has none to keep.`);
    else if (updateSecrets && stored.isSecret)
      report(path, `${NO_VALUE} --update-secrets sends every secret.`);
  }
}

function checkFixedSettings(wanted: Subscription, before: Subscription, report: Report): void {
  const reportFixed = (path: Path, stored: string): void =>
    report(
      path,
      `This cannot be changed, and ${before.name} has ${stored}. Keep that, or give the subscription a new id. --prune then deletes the old one, and drops its unfinished or failed deliveries.`,
    );
  const expectation = expectationKindOf(before);
  const kind = wanted.destination.case ?? (wanted.expect ? "expect" : "expect_every");
  if (kind !== (expectation ?? before.destination.case))
    return reportFixed(
      [kind === "expect_every" && expectation === "expect" ? "expect" : kind],
      expectation
        ? `${expectation === "expect" ? "expect" : "only expect_every"}, and no destination`
        : `the destination ${before.destination.case ?? "of a newer version of weir"}`,
    );
  const [was, is] = [settingsOf(before), settingsOf(wanted)];
  for (const [key, { path, field }] of new Map([...was, ...is])) {
    // Weir makes a new subscription to a FIFO queue ordered, and an older one stays as it is.
    if (key === "ordered" && !wanted.ordered && isFifoQueue(wanted.destination)) continue;
    const [fallback = false] = choicesIn(field).keys();
    const [stored, given] = [was, is].map((settings) => settings.get(key)?.value ?? fallback);
    if (hasBehavior(field, "IMMUTABLE") && !isDeepStrictEqual(stored, given))
      reportFixed(path, JSON.stringify(stored));
  }
}

function reportViolations(error: unknown, report: Report): undefined {
  const rejection = weirErrorOf(error);
  if (!hasCode(rejection, Code.InvalidArgument) || rejection!.violations.length === 0) throw error;
  for (const { field, description } of rejection!.violations)
    report(field.replace(/^subscription(_id$|\.)/, "").match(/[^.[\]]+/g) ?? [], description);
}

function secretsOf(subscription: Subscription): Setting[] {
  return [...settingsOf(subscription).values()].filter(({ isSecret }) => isSecret);
}

function missingPathsOf(subscription: Subscription): Path[] {
  return missingCredentialsIn(subscription).map((field) => [subscription.destination.case!, field]);
}
