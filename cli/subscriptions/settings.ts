import { type Subscription, type WeirDeliveryClient } from "../../sdk/deliveries.ts";
import { type ExpectationKind } from "../../lib/frontend/deliveries/expectations.ts";
import { type WeirCommand } from "../command/command.ts";
import { UsageError } from "../command/usage-error.ts";
import { type FormatOptions, readFormat } from "./body-format.ts";
import { type ExtraSignatureOptions, readExtraScheme } from "./extra-signature.ts";
import { type HeaderOptions, readEventHeaders, readHeaders } from "./headers.ts";
import { OPTION_GROUPS } from "./option-groups.ts";
import { FIXED_SETTINGS, type Kind, KIND_OPTIONS, REMOVALS, SETTINGS } from "./options.ts";
import { type Setting } from "./setting.ts";

// The request that the options of `create` and `update` stand for.

type Request = Parameters<WeirDeliveryClient["subscriptions"]["createSubscription"]>[0];
type SubscriptionInit = Exclude<NonNullable<Request["subscription"]>, Subscription>;
type Fields = Record<string, unknown>;

/** The parsed options. */
export interface Settings extends HeaderOptions, FormatOptions, ExtraSignatureOptions, Readonly<Fields> {
  readonly removeHeader?: readonly string[];
  readonly removeEventHeader?: readonly string[];
}

const KINDS = Object.keys(KIND_OPTIONS) as Kind[];

const WATCHING = ["filter", "description", "expect_every"];
const DELIVERING = [...WATCHING, "destination", "ordered", "retry", "delay", "late_after", "failure_events"];

/** For each kind of subscription, what errors call it, and the first segments of the paths that it may have. */
const APPLICABLE: Readonly<Record<Kind | ExpectationKind, { name: string; groups: readonly string[] }>> = {
  webhook: { name: "a webhook subscription", groups: [...DELIVERING, "push", "webhook"] },
  sqs: { name: "an SQS subscription", groups: [...DELIVERING, "push", "sqs"] },
  pull: { name: "a pull subscription", groups: [...DELIVERING, "pull"] },
  expect: { name: "a subscription that expects follow-ups", groups: [...WATCHING, "expect"] },
  expect_every: { name: "a subscription that only watches for silence", groups: WATCHING },
};

/** Adds the options of `create` or `update`. */
export function addSettings(command: WeirCommand, action: "create" | "update"): WeirCommand {
  for (const { option } of [...SETTINGS, ...(action === "create" ? FIXED_SETTINGS : REMOVALS)])
    command.addOption(option);
  return command.optionGroups(OPTION_GROUPS);
}

/** The kind of subscription that the options of `create` choose. */
export function kindOf(settings: Settings): Kind | ExpectationKind {
  const has = (name: string): boolean => settings[name] !== undefined;
  const kind = KINDS.find((each) => KIND_OPTIONS[each].some(has));
  if (kind !== undefined) return kind;
  if (has("expect") && has("within")) return "expect";
  if (["expect", "within", "match"].some(has))
    throw new UsageError(
      "To expect a follow-up of each event, give both --expect FILTER and --within DURATION.",
    );
  if (settings["expectEvery"]) return "expect_every";
  throw new UsageError(
    "Give a destination: --webhook URL, --sqs URL or --pull. To only expect events, give --expect-every DURATION or --expect FILTER.",
  );
}

/** Whether any option sets a field. */
export function hasSettings(settings: Settings): boolean {
  return given(settings).length > 0;
}

/** The fields that the given options set, as paths for an update mask. */
export function pathsOf(settings: Settings, kind: Kind | ExpectationKind): string[] {
  const paths = new Set(given(settings).map(({ path }) => pathIn(kind, path)));
  if (paths.has("webhook.template")) paths.add("webhook.format");
  return [...paths];
}

/**
 * Builds a subscription from the options. Throws a UsageError for an option of another kind of subscription.
 *
 * @param stored the destination before an update. Its headers stay, unless the options replace or remove them.
 */
export async function toSubscription(
  settings: Settings,
  kind: Kind | ExpectationKind,
  stored?: Subscription["destination"],
): Promise<SubscriptionInit> {
  checkOptionsApply(settings, kind);
  const fields: Fields = {};
  for (const { path, option, read } of given(settings))
    setField(fields, pathIn(kind, path), await read(settings[option.attributeName()] as never, option.long!));
  if (kind === "webhook") {
    const { headers = {}, eventHeaders = {} } = stored?.case === kind ? stored.value : {};
    const combined = {
      headers: await mergeHeaders(settings, Object.keys(headers)),
      event_headers: mergeEventHeaders(settings, eventHeaders),
      "extra_signature.scheme": readExtraScheme(settings),
      ...(await readFormat(settings)),
    };
    for (const [name, value] of Object.entries(combined)) setField(fields, `webhook.${name}`, value);
  }
  if (kind === "expect" || kind === "expect_every") return fields;
  const { [kind]: value = {}, ...common } = fields;
  return { ...common, destination: { case: kind, value } } as SubscriptionInit;
}

function checkOptionsApply(settings: Settings, kind: Kind | ExpectationKind): void {
  const { name, groups } = APPLICABLE[kind];
  for (const { path, option } of given(settings)) {
    const [group = ""] = path.split(".");
    if (groups.includes(group)) continue;
    const advice =
      group === "expect"
        ? " To expect follow-ups, create a separate subscription with --expect and --within, and no destination."
        : "";
    throw new UsageError(`${option.long} does not apply to ${name}.${advice}`);
  }
  if (kind === "expect_every" && settings["expectEvery"] === 0)
    throw new UsageError(
      "Without --expect-every, this subscription would do nothing, because it has no destination. Pause or delete it instead.",
    );
}

function pathIn(kind: string, path: string): string {
  return path.replace(/^(?:push|destination)\./, `${kind}.`);
}

function given(settings: Settings): Setting[] {
  return [...SETTINGS, ...FIXED_SETTINGS, ...REMOVALS].filter(
    ({ option }) => settings[option.attributeName()] !== undefined,
  );
}

function setField(fields: Fields, path: string, value: unknown): void {
  if (value === undefined) return;
  const names = path.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase()).split(".");
  const last = names.pop()!;
  names.reduce((parent, name) => (parent[name] ??= {}) as Fields, fields)[last] = value;
}

async function mergeHeaders(settings: Settings, stored: readonly string[]): Promise<Record<string, string>> {
  // In an update, an empty value keeps the stored one.
  const kept = new Map(stored.map((name) => [name.toLowerCase(), ""]));
  for (const name of settings.removeHeader ?? []) {
    if (!kept.delete(name.toLowerCase()))
      throw new UsageError(
        `--remove-header must name one of the webhook's headers: ${stored.join(", ") || "it has none"}.`,
      );
  }
  return Object.fromEntries([...kept, ...(await readHeaders(settings))]);
}

function mergeEventHeaders(
  settings: Settings,
  stored: Readonly<Record<string, string>>,
): Record<string, string> {
  const kept = new Map(Object.entries(stored).map((entry) => [entry[0].toLowerCase(), entry]));
  for (const name of settings.removeEventHeader ?? []) {
    if (!kept.delete(name.toLowerCase()))
      throw new UsageError(
        `--remove-event-header must name one of the webhook's event headers: ${Object.keys(stored).join(", ") || "it has none"}.`,
      );
  }
  for (const entry of Object.entries(readEventHeaders(settings))) kept.set(entry[0].toLowerCase(), entry);
  return Object.fromEntries(kept.values());
}
