import { Option } from "commander";

import { Signature, type Subscription, type WeirDeliveryClient } from "../../sdk/deliveries.ts";
import { duration, integer, repeated } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { fromMillis } from "../command/duration.ts";
import { UsageError } from "../command/usage-error.ts";
import { choicesOf, valueOf } from "../command/layout.ts";
import { addFormatOptions, type FormatOptions, readFormat } from "./body-format.ts";
import {
  addCredentialOptions,
  CREDENTIAL_PATHS,
  type CredentialOptions,
  readCredentials,
} from "./credentials.ts";
import { type HeaderOptions, readHeaders } from "./headers.ts";
import { readVariable } from "./option-values.ts";

// The options of `create` and `update`, and the request that they stand for.

type Request = Parameters<WeirDeliveryClient["subscriptions"]["createSubscription"]>[0];
type SubscriptionInit = Exclude<NonNullable<Request["subscription"]>, Subscription>;

/** Durations are in milliseconds. */
export interface Settings extends HeaderOptions, FormatOptions, CredentialOptions {
  readonly webhook?: string;
  readonly webhookEnv?: string;
  readonly secretUrl?: boolean;
  readonly pull?: true;
  readonly filter?: string;
  readonly description?: string;
  readonly ordered?: true;
  readonly retryDelays?: readonly number[];
  readonly retryStatuses?: readonly number[];
  readonly retryAllStatuses?: boolean;
  readonly removeHeader?: readonly string[];
  readonly signature?: string;
  readonly timeout?: number;
  readonly maxInFlight?: number;
  readonly maxPerSecond?: number;
  readonly handshake?: boolean;
  readonly lease?: number;
  readonly coalesce?: true;
}

/** The field that each option sets. */
const PATHS: Readonly<Record<Exclude<keyof Settings, "pull">, string>> = {
  filter: "filter",
  description: "description",
  ordered: "ordered",
  retryDelays: "retry.delays",
  retryStatuses: "retry.retry_statuses",
  retryAllStatuses: "retry.retry_all_statuses",
  webhook: "webhook.url",
  webhookEnv: "webhook.url",
  secretUrl: "webhook.secret_url",
  header: "webhook.headers",
  headerEnv: "webhook.headers",
  headerFile: "webhook.headers",
  removeHeader: "webhook.headers",
  format: "webhook.format",
  template: "webhook.template",
  templateFile: "webhook.template",
  ...CREDENTIAL_PATHS,
  signature: "webhook.signature",
  timeout: "webhook.timeout",
  maxInFlight: "webhook.max_in_flight",
  maxPerSecond: "webhook.max_per_second",
  handshake: "webhook.handshake",
  lease: "pull.lease",
  coalesce: "pull.coalesce",
};

/** Adds the options for the settings that can be changed later. */
export function addSettings(command: WeirCommand): WeirCommand {
  command
    .option("--webhook <url>", "post each event to this URL")
    .addOption(
      new Option("--webhook-env <variable>", "post to the URL in an environment variable, and keep it secret")
        .conflicts("webhook")
        .implies({ secretUrl: true }),
    )
    .option("--secret-url", "the URL is a credential: encrypt it, and show only its origin")
    .option("--filter <filter>", "the events to deliver (see docs/filter.md; empty: all events)")
    .option("--description <text>", "a note for people")
    .option(
      "--retry-delays <list>",
      "the delay before each retry, such as 5s,5m,1h (empty: 17 retries in 5 days)",
      listOf(duration),
    )
    .option(
      "--retry-statuses <list>",
      "4xx statuses to retry instead of failing, such as 401,404",
      listOf(integer(400, 499)),
    )
    .option("--retry-all-statuses", "retry every 4xx status but 410")
    .option(
      "--header <name:value>",
      "send this header; other users can see command lines (repeatable)",
      repeated,
    )
    .option(
      "--header-env <name=variable>",
      "send a header with the value of an environment variable (repeatable)",
      repeated,
    )
    .option("--header-file <name=path>", "send a header with the content of a file (repeatable)", repeated)
    .option("--timeout <duration>", "the time limit of each request (initially 15s)", duration)
    .option("--max-in-flight <n>", "the most concurrent requests (initially 50)", integer(1, 1_000))
    .option("--max-per-second <n>", "the most requests per second (0: unlimited)", integer(0, 100_000))
    .option("--handshake", "ask the endpoint for consent with an OPTIONS request")
    .option("--lease <duration>", "how long a pull client may hold a delivery (initially 30s)", duration);
  return addCredentialOptions(addFormatOptions(command));
}

/** Adds the options for the settings that are fixed at creation. */
export function addFixedSettings(command: WeirCommand): WeirCommand {
  return command
    .addOption(
      new Option("--pull", "let clients pull the events, instead of posting them").conflicts([
        "webhook",
        "webhookEnv",
      ]),
    )
    .option("--ordered", "deliver the events of one partition key one at a time, in order")
    .addOption(
      new Option("--signature <scheme>", "how webhooks are signed (default: hmac)").choices(
        choicesOf(Signature),
      ),
    )
    .option(
      "--coalesce",
      "of waiting events with the same source and subject, hand only the last to a pull client",
    );
}

/** The fields that the given options set, as paths for an update mask. */
export function pathsOf(settings: Settings): string[] {
  const paths = new Set(givenOptions(settings).map(([, path]) => path));
  if (paths.has("webhook.template")) paths.add("webhook.format");
  return [...paths];
}

/**
 * Builds a subscription from the options. Throws a UsageError for an option of the other kind of destination.
 *
 * @param storedHeaders the names of the headers to keep, unless the options replace or remove them.
 */
export async function toSubscription(
  settings: Settings,
  kind: "webhook" | "pull",
  storedHeaders: readonly string[] = [],
): Promise<SubscriptionInit> {
  const otherKind = kind === "pull" ? "webhook" : "pull";
  const [misplaced] = givenOptions(settings).find(([, path]) => path.startsWith(`${otherKind}.`)) ?? [];
  if (misplaced !== undefined) {
    const flag = misplaced.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
    throw new UsageError(`--${flag} does not apply to a ${kind} subscription.`);
  }
  const { filter = "", description = "", ordered = false, retryDelays = [], retryStatuses = [] } = settings;
  const retry = {
    delays: retryDelays.map(fromMillis),
    retryStatuses: [...retryStatuses],
    retryAllStatuses: settings.retryAllStatuses ?? false,
  };
  const common = { filter, description, ordered, retry };
  if (kind === "pull") {
    const { lease, coalesce = false } = settings;
    const value = { coalesce, ...(lease !== undefined && { lease: fromMillis(lease) }) };
    return { ...common, destination: { case: "pull", value } };
  }
  const {
    webhook = "",
    webhookEnv,
    timeout,
    maxInFlight = 0,
    maxPerSecond = 0,
    handshake = false,
  } = settings;
  const value = {
    url: webhookEnv === undefined ? webhook : readVariable(webhookEnv, "--webhook-env"),
    secretUrl: settings.secretUrl ?? false,
    headers: await mergeHeaders(settings, storedHeaders),
    ...(await readFormat(settings)),
    ...(await readCredentials(settings)),
    signature: valueOf(Signature, settings.signature),
    ...(timeout !== undefined && { timeout: fromMillis(timeout) }),
    maxInFlight,
    maxPerSecond,
    handshake,
  };
  return { ...common, destination: { case: "webhook", value } };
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

function givenOptions(settings: Settings): [option: string, path: string][] {
  return Object.entries(PATHS).filter(([option]) => settings[option as keyof Settings] !== undefined);
}

function listOf<Item>(parse: (text: string) => Item): (text: string) => Item[] {
  return (text) => (text.trim() === "" ? [] : text.split(",").map((part) => parse(part.trim())));
}
