import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { Option } from "commander";

import { AttemptOutcome, SubscriptionState } from "../../sdk/deliveries.ts";
import { describeRetried, isBackingOff } from "../../lib/frontend/deliveries/backlog.ts";
import {
  countDroppedByDeletion,
  describeExpired,
  dropLimitOf,
  NO_DROP_LIMIT,
} from "../../lib/frontend/deliveries/drops.ts";
import { expectationKindOf } from "../../lib/frontend/deliveries/expectations.ts";
import { duration, integer, timestamp } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { confirm } from "../command/confirm.ts";
import { type ConnectionOptions } from "../command/connection.ts";
import { choicesOf, time, valueOf } from "../command/layout.ts";
import { defineGroup } from "../command/subcommand.ts";
import { type Timestamp } from "../command/time.ts";
import { UsageError } from "../command/usage-error.ts";
import { describeAttempts } from "../deliveries/format.ts";
import { addSelectionOptions, selectionOf, type SelectionOptions } from "../deliveries/selection.ts";
import {
  addTenantOption,
  type Context,
  ENDPOINT_CALL,
  EXPOSE_SCOPES,
  handle,
  parentOf,
  READ_SCOPE,
  subscriptionName,
  WRITE_SCOPE,
} from "../deliveries/subcommand.ts";
import { createFilterWarner } from "./filter-warnings.ts";
import { warnOfUnorderedSources } from "../sources/ordering.ts";
import { defineFileCommands } from "./apply/commands.ts";
import { type ExtraSignatureOptions, readExtraSecret } from "./extra-signature.ts";
import {
  describeKeptBacklog,
  describeMissingCredentials,
  describeSubscription,
  describeSubscriptions,
  describeUnsentFailures,
  describeWarnings,
  describeDropped,
} from "./format.ts";
import { listSubscriptions } from "./list.ts";
import { addSecretOptions, readSecret, type SecretOptions } from "./secret.ts";
import { addSettings, hasSettings, kindOf, pathsOf, type Settings, toSubscription } from "./settings.ts";
import {
  ANY_PRINCIPAL_OPTION,
  expandSource,
  type FilterOptions,
  keepSource,
  signsAsProvider,
  SOURCE_OPTION,
  type SourceOptions,
} from "./source.ts";

interface ListOptions {
  readonly query?: string;
  readonly state?: string;
  readonly failing?: true;
  readonly limit?: number;
}

const ACTIONS = [
  ["get", "getSubscription", READ_SCOPE, "Show a subscription's settings and health"],
  ["pause", "pauseSubscription", WRITE_SCOPE, "Stop sending, and keep collecting deliveries"],
  [
    "resume",
    "resumeSubscription",
    WRITE_SCOPE,
    "Start sending again, after a pause or after Weir disabled the subscription. This also closes the circuit breaker, and retries waiting deliveries immediately",
  ],
] as const;

/** Defines `weir subscriptions` and its subcommands. */
export function define(command: WeirCommand): void {
  defineGroup(
    command,
    "Manage subscriptions, which deliver matching events to a webhook, an SQS queue or pull clients, or warn when expected events do not come. See docs/guides/webhooks.md and docs/guides/expecting.md.",
  );
  const add = (name: string, description: string): WeirCommand =>
    addTenantOption(command.command(name))
      .description(description)
      .argument("<id>", "the subscription's id: lower-case letters, digits and hyphens");

  handle(
    addTenantOption(command.command("list"), true)
      .description("List subscriptions by id (the default)")
      .option("--query <text>", "only subscriptions with this text in their id, description or URL")
      .addOption(
        new Option("--state <state>", "only subscriptions in this state").choices(
          choicesOf(SubscriptionState),
        ),
      )
      .option("--failing", "only subscriptions that need attention")
      .option("--limit <n>", "maximum number to show (default: all)", integer(1, 1_000_000)),
    READ_SCOPE,
    list,
  );
  handle(
    addSecretOptions(
      addSettings(
        add(
          "create",
          "Create a subscription to the events that are stored from now on, or from the time in --since",
        ),
        "create",
      ),
    )
      .addOption(SOURCE_OPTION)
      .option(
        "--since <time>",
        "also deliver the stored events from this event time on, such as now-7d or an RFC 3339 time. With --ordered, these past events are delivered first. With --expect, they are checked",
        timestamp,
      )
      .option("--dry-run", "check the settings, and create nothing"),
    EXPOSE_SCOPES,
    create,
  );
  handle(
    addSettings(add("update", "Change the given settings, and keep the others"), "update")
      .addOption(ANY_PRINCIPAL_OPTION)
      .option("--yes", "do not ask for confirmation if a lower --max-age expires unfinished deliveries"),
    EXPOSE_SCOPES,
    update,
    { 1: "not found, refused, or not confirmed" },
  );
  for (const [name, method, scopes, description] of ACTIONS) {
    handle(add(name, description), scopes, async ({ client, options, print }: Context, id: string) => {
      const { subscription } = await client.subscriptions[method]({ name: subscriptionName(id, options) });
      await print([subscription!], describeSubscription(subscription!));
      if (name === "resume") process.stderr.write(describeUnsentFailures(subscription!));
    });
  }
  handle(
    addSelectionOptions(
      add(
        "retry-now",
        "Immediately retry the deliveries that are waiting for their next attempt, for example after a fix. This leaves scheduled and failed deliveries alone, and does not resume the subscription",
      ),
      true,
    ),
    WRITE_SCOPE,
    retryNow,
  );
  handle(
    addSecretOptions(add("rotate-secret", "Replace a webhook's signing key"))
      .option(
        "--extra-secret-env <variable>",
        "replace the extra signature's secret with this variable's value, and the signing key only if a new secret is given",
      )
      .option(
        "--overlap <duration>",
        "how long the old key keeps signing too, from 0 to 7d (default: 24h)",
        duration,
      ),
    WRITE_SCOPE,
    rotateSecret,
  );
  handle(
    add("test", "Send one test event to a webhook or queue now")
      .option("--event <name>", "send this stored event instead (needs the scope events.read)")
      .option("--event-type <type>", "send this event type's example instead (needs the scope events.read)"),
    WRITE_SCOPE,
    test,
    {
      1: "the request failed, or there is no such webhook or queue",
    },
  );
  handle(
    add("delete", "Delete a subscription and drop its unfinished or failed deliveries").option(
      "--yes",
      "do not ask for confirmation",
    ),
    WRITE_SCOPE,
    remove,
    { 1: "not found, not confirmed, or more deliveries to cancel than were confirmed" },
  );
  defineFileCommands(command);
}

async function list({ client, options, print }: Context<ListOptions>): Promise<void> {
  const { query = "", state, failing = false, limit } = options;
  const { items, hasMore } = await listSubscriptions(
    client,
    {
      parent: parentOf(options),
      query,
      state: valueOf(SubscriptionState, state),
      failing,
      includeExpectations: true,
    },
    limit,
  );
  const isFiltered = query !== "" || state !== undefined || failing;
  await print(
    items,
    isFiltered && items.length === 0
      ? "No subscription matches.\n"
      : describeSubscriptions(items, options.tenant === "-"),
  );
  if (hasMore) process.stderr.write("There are more subscriptions. Raise --limit to see them.\n");
}

async function create(
  { client, options, print }: Context<Settings & SourceOptions & { since?: Timestamp; dryRun?: true }>,
  id: string,
): Promise<void> {
  const { dryRun = false } = options;
  const kind = kindOf(options);
  const [, tenant, subscriptionId] = /^(?:(tenants\/.*?)\/)?subscriptions\/(.*)$/s.exec(
    subscriptionName(id, options),
  )!;
  const settings = await expandSource(options, kind === "webhook");
  const request = {
    parent: parentOf({ tenant }),
    subscriptionId: subscriptionId!,
    subscription: await toSubscription(settings, kind),
    secret: readSecret(settings) ?? "",
    startTime: options.since,
  };
  const response = await client.subscriptions.createSubscription(
    { ...request, validateOnly: dryRun },
    ENDPOINT_CALL,
  );
  const shown = withoutGivenSecret(response, options);
  await print([shown], describeSubscription(shown.subscription!, shown.secret));
  process.stderr.write(describeWarnings(shown.subscription!.name, shown.warnings));
  const warnOfFilter = createFilterWarner(options);
  await warnOfFilter(shown.subscription!.name, shown.subscription!.filter);
  if (kind === "expect") await warnOfFilter(shown.subscription!.name, shown.subscription!.expect!.filter);
  await warnOfUnorderedSources(options, shown.subscription!);
  if (dryRun) process.stderr.write("The settings are valid. Nothing was created.\n");
}

async function update(
  { client, options, print }: Context<Settings & FilterOptions & ConnectionOptions & { yes?: true }>,
  id: string,
): Promise<number> {
  if (!hasSettings(options)) throw new UsageError("Give at least one setting to change.");
  const current = await client.subscriptions.getSubscription({ name: subscriptionName(id, options) });
  const { name, etag, filter, destination } = current.subscription!;
  const kind = destination.case ?? expectationKindOf(current.subscription!);
  if (kind === undefined)
    throw new UsageError(`This version of weir does not know the destination of ${name}. Upgrade it.`);
  const paths = pathsOf(options, kind);
  const changes = await toSubscription(keepSource(options, filter), kind, destination);
  const request = { subscription: { ...changes, name, etag }, updateMask: { paths } };
  let maxDroppedDeliveries: number | undefined;
  if (paths.includes("retry.max_age")) {
    const plan = await client.subscriptions.validateSubscriptionUpdate(request);
    const expired = { count: plan.expiredDeliveries, isCapped: plan.expiredDeliveriesCapped };
    if (expired.count > 0) {
      process.stderr.write(`${describeExpired(expired)}\n`);
      if (!options.yes && !(await confirm(id))) return 1;
    }
    maxDroppedDeliveries = options.yes ? NO_DROP_LIMIT : dropLimitOf(expired);
  }
  const { subscription, warnings } = await client.subscriptions.updateSubscription(
    { ...request, maxDroppedDeliveries },
    ENDPOINT_CALL,
  );
  await print([subscription!], describeSubscription(subscription!));
  process.stderr.write(describeWarnings(name, warnings));
  const warnOfFilter = createFilterWarner(options);
  if (paths.includes("filter")) {
    await warnOfFilter(name, subscription!.filter);
    await warnOfUnorderedSources(options, subscription!);
  }
  if (paths.includes("expect.filter")) await warnOfFilter(name, subscription!.expect!.filter);
  if (paths.includes("delay") || paths.includes("expect.within"))
    process.stderr.write("Deliveries that already wait keep their times.\n");
  process.stderr.write(describeKeptBacklog(current.subscription!, subscription!));
  process.stderr.write(describeMissingCredentials(subscription!));
  return 0;
}

async function retryNow({ client, options, print }: Context<SelectionOptions>, id: string): Promise<void> {
  const [subscription, selection] = [subscriptionName(id, options), selectionOf(options)];
  const response = selection
    ? await client.deliveries.retrySelectedDeliveries({ subscription, selection })
    : await client.deliveries.retryWaitingDeliveries({ subscription });
  await print([response], `${describeRetried(response)}\n`);
  if (response.waitingFor === "") return;
  // The retry has succeeded, and its token may lack the scope to read.
  const read = await client.subscriptions.getSubscription({ name: subscription }).catch(() => undefined);
  if (read?.subscription && isBackingOff(read.subscription))
    process.stderr.write(`To end that wait now, run: weir subscriptions resume ${subscription}\n`);
}

async function rotateSecret(
  { client, options, print }: Context<SecretOptions & ExtraSignatureOptions & { overlap?: number }>,
  id: string,
): Promise<void> {
  const overlap = options.overlap === undefined ? undefined : durationFromMs(options.overlap);
  const name = subscriptionName(id, options);
  let [secret = "", extraSecret = ""] = [readSecret(options), readExtraSecret(options)];
  // With --source, the same option gave the handler's secret.
  if (secret !== "" && extraSecret === "") {
    const { subscription } = await client.subscriptions.getSubscription({ name });
    if (signsAsProvider(subscription!)) [secret, extraSecret] = ["", secret];
  }
  const response = await client.subscriptions.rotateSecret({ name, overlap, secret, extraSecret });
  const shown = withoutGivenSecret(response, options);
  await print([shown], describeSubscription(shown.subscription!, shown.secret));
  if (options.json) return;
  process.stderr.write(
    options.overlap === 0
      ? "The old key has expired.\n"
      : `The old key expires at ${time(response.oldKeyExpireTime)}. Until then, both keys sign each request.\n`,
  );
  const { destination } = response.subscription!;
  const extra = destination.case === "webhook" ? destination.value.extraSignature : undefined;
  if (extra?.hasSecret && extraSecret === "")
    process.stderr.write("The extra signature keeps its own secret. Replace that with --extra-secret-env.\n");
  else if (extra !== undefined && options.overlap !== 0)
    process.stderr.write("An extra signature that has room for only one uses the old key until then.\n");
}

/** Only a secret that Weir made is printed. The user has any other, and the output may go to a build log. */
function withoutGivenSecret<T extends { readonly secret: string }>(response: T, options: SecretOptions): T {
  return readSecret(options) === undefined ? response : { ...response, secret: "" };
}

async function test(
  { client, options, print }: Context<{ event?: string; eventType?: string }>,
  id: string,
): Promise<number> {
  const { event = "", eventType = "" } = options;
  const { attempt } = await client.subscriptions.testSubscription(
    { name: subscriptionName(id, options), event, eventType },
    ENDPOINT_CALL,
  );
  await print([attempt!], describeAttempts([attempt!]));
  return attempt!.outcome === AttemptOutcome.SUCCEEDED ? 0 : 1;
}

async function remove({ client, options, print }: Context<{ yes?: true }>, id: string): Promise<number> {
  const name = subscriptionName(id, options);
  let maxDroppedDeliveries: number | undefined;
  if (!options.yes) {
    const { subscription } = await client.subscriptions.deleteSubscription({ name, validateOnly: true });
    process.stderr.write(`This deletes ${name}. ${describeDropped(subscription!, "to drop")}\n`);
    if (!(await confirm(id))) return 1;
    maxDroppedDeliveries = dropLimitOf(countDroppedByDeletion(subscription!));
  }
  const { subscription } = await client.subscriptions.deleteSubscription({ name, maxDroppedDeliveries });
  await print([subscription!], `Deleted ${name}. ${describeDropped(subscription!, "dropped")}\n`);
  return 0;
}
