import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { Option } from "commander";

import { AttemptOutcome, WebhookFormat } from "../../sdk/deliveries.ts";
import { ALERT_FILTER, isWatchedReceiver } from "../../lib/frontend/deliveries/alerts.ts";
import { type Chat, chatTemplate } from "../../lib/frontend/deliveries/chat-templates.ts";
import { type WeirCommand } from "../command/command.ts";
import { EXIT_CODES } from "../command/subcommand.ts";
import { describeAttempts } from "../deliveries/format.ts";
import {
  type Context,
  ENDPOINT_CALL,
  EXPOSE_SCOPES,
  handle,
  subscriptionName,
} from "../deliveries/subcommand.ts";
import { describeSubscription } from "../subscriptions/format.ts";
import { listSubscriptions } from "../subscriptions/list.ts";

type Format = Chat | "json";

const MESSAGE = "${type:cut=50}: ${subject:cut=200}\n\n${data.title:cut=200}\n\n${data.detail:cut=1500}";

/** Slack allows one message a second. */
const PACE = { maxPerSecond: 1, maxInFlight: 1 };
/** These are the 100 delays that a subscription may have. They last for about seven hours. */
const RETRY_SECONDS = [2, 5, 10, 15, 30, ...Array<number>(15).fill(60), ...Array<number>(80).fill(300)];
/** A chat can answer 404 or 403 during an outage of its own. */
const RETRY = {
  retryAllStatuses: true,
  delays: RETRY_SECONDS.map((seconds) => durationFromMs(seconds * 1_000)),
};
const UPDATED_FIELDS = [
  "retry.retry_all_statuses",
  "retry.delays",
  "webhook.max_per_second",
  "webhook.max_in_flight",
];

const CHAT_HOSTS: Readonly<Record<Chat, RegExp>> = {
  slack: /^hooks\.slack(-gov)?\.com$/,
  discord: /(^|\.)discord(app)?\.com$/,
  teams:
    /\.(api\.powerplatform\.(com|us|partner\.microsoftonline\.cn)|api\.(gov|high)\.powerplatform\.microsoft\.us|api\.appsplatform\.us|webhook\.(office\.com|office365\.us))$/,
  text: /^chat\.googleapis\.com$/,
};
const CHATS = Object.keys(CHAT_HOSTS) as Chat[];

const NOT_DONE = { 1: "the test failed, or the id is taken" };

/** Defines `weir alerts`. */
export function define(command: WeirCommand): void {
  command
    .description("Get an alert when Weir needs attention. See docs/operating/alerts.md.")
    .helpCommand(false)
    .exitCodes({ ...EXIT_CODES, ...NOT_DONE });
  handle(
    command
      .command("add")
      .description(
        "Create a subscription that sends Weir's problems to a chat or any webhook, and send a test",
      )
      .argument("<url>", "the webhook's URL, which Weir keeps secret")
      .option("--id <id>", "the subscription's id", "alerts")
      .addOption(
        new Option(
          "--format <format>",
          "the body: text is for Google Chat and Mattermost (default: what the URL's host needs, or else json)",
        ).choices([...CHATS, "json"]),
      )
      .addOption(
        new Option("--template <json>", "send this JSON, for a receiver such as PagerDuty").conflicts(
          "format",
        ),
      ),
    EXPOSE_SCOPES,
    add,
    NOT_DONE,
  );
  handle(
    command
      .command("update")
      .description(
        "Give existing alert subscriptions the rate limit and retry policy that a new alert subscription gets",
      )
      .argument(
        "[id]",
        "a subscription's id (default: each webhook with the filter that `weir alerts add` sets)",
      ),
    "the scopes subscriptions.read, subscriptions.write and events.read",
    update,
  );
}

/** The format that a URL's host is known to need, or else the whole event as JSON. */
export function formatFor(url: string): Format {
  const host = URL.parse(url)?.hostname ?? "";
  return CHATS.find((chat) => CHAT_HOSTS[chat].test(host)) ?? "json";
}

async function add(
  { client, options, print }: Context<{ id: string; format?: Format; template?: string }>,
  url: string,
): Promise<number> {
  const { id, format = formatFor(url) } = options;
  const template = options.template ?? (format === "json" ? undefined : chatTemplate(format, MESSAGE));
  const body =
    template === undefined ? { format: WebhookFormat.JSON } : { format: WebhookFormat.TEMPLATE, template };
  const created = await client.subscriptions.createSubscription(
    {
      subscriptionId: id,
      subscription: {
        description: "Alerts about Weir itself",
        filter: ALERT_FILTER,
        // A retried "opened" must not arrive after its "resolved".
        ordered: true,
        retry: RETRY,
        destination: { case: "webhook", value: { url, secretUrl: true, ...PACE, ...body } },
      },
    },
    ENDPOINT_CALL,
  );
  const { name } = created.subscription!;
  // A chat checks no signature.
  await print(
    [created],
    describeSubscription(created.subscription!, format === "json" ? created.secret : ""),
  );
  const { attempt } = await client.subscriptions.testSubscription({ name }, ENDPOINT_CALL);
  const hasArrived = attempt!.outcome === AttemptOutcome.SUCCEEDED;
  process.stderr.write(
    hasArrived
      ? "\nThe test message has arrived. To see the problems that are open already, run: weir status\nWeir cannot report that it has stopped, so also point an uptime monitor at /statusz.\n"
      : `\n${describeAttempts([attempt!])}\nThe test failed. When the receiver is ready, run: weir subscriptions test ${id}\nTo use another URL or --format, first run: weir subscriptions delete ${id}\n`,
  );
  if (!isWatchedReceiver(name))
    process.stderr.write(
      '/statusz will not notice if this receiver fails. For that, use an id that begins with "alerts-".\n',
    );
  return hasArrived ? 0 : 1;
}

async function update({ client, print }: Context, id: string | undefined): Promise<number> {
  const names = id === undefined ? await findAlertSubscriptions(client) : [subscriptionName(id, {})];
  for (const name of names) {
    const { subscription } = await client.subscriptions.updateSubscription(
      {
        subscription: { name, retry: RETRY, destination: { case: "webhook", value: PACE } },
        updateMask: { paths: UPDATED_FIELDS },
      },
      ENDPOINT_CALL,
    );
    await print([subscription!], `Updated ${subscription!.name}.\n`);
  }
  if (names.length > 0) return 0;
  process.stderr.write(
    "No subscription for alerts was found. Give its id, or create one with: weir alerts add\n",
  );
  return 1;
}

async function findAlertSubscriptions(client: Context["client"]): Promise<string[]> {
  const { items } = await listSubscriptions(client, { parent: "" });
  return items.flatMap(({ name, filter, destination }) =>
    filter === ALERT_FILTER && destination.case === "webhook" ? name : [],
  );
}
