import { Option } from "commander";

import { AttemptOutcome, WebhookFormat } from "../../sdk/deliveries.ts";
import { type Chat, chatTemplate } from "../../sdk/deliveries/chat-templates.ts";
import { type WeirCommand } from "../command/command.ts";
import { EXIT_CODES } from "../command/subcommand.ts";
import { describeAttempts } from "../deliveries/format.ts";
import { type Context, ENDPOINT_CALL, EXPOSE_SCOPES, handle } from "../deliveries/subcommand.ts";
import { describeSubscription } from "../subscriptions/format.ts";

type Format = Chat | "json";

/** Anyone who may publish can use these types, but only Weir has this principal. */
const FILTER = 'type = "weir.problem.*" AND principal = "weir:system"';
const MESSAGE = "${type:cut=50}: ${subject:cut=200}\n\n${data.title:cut=200}\n\n${data.detail:cut=1500}";
/** The ids of the subscriptions that /statusz covers. */
const WATCHED_ID = /^alerts(-|$)/;

const CHAT_HOSTS: Readonly<Record<Chat, RegExp>> = {
  slack: /^hooks\.slack(-gov)?\.com$/,
  discord: /(^|\.)discord(app)?\.com$/,
  teams: /\.(api\.powerplatform|webhook\.office)\.com$/,
  text: /^chat\.googleapis\.com$/,
};
const CHATS = Object.keys(CHAT_HOSTS) as Chat[];

const NOT_DONE = { 1: "the test failed, or the id is taken" };

/** Defines `weir alerts`. */
export function define(command: WeirCommand): void {
  command
    .description("Be told when Weir needs a person. See docs/operating/alerts.md.")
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
      ),
    EXPOSE_SCOPES,
    add,
    NOT_DONE,
  );
}

/** The format that a URL's host is known to need, or else the whole event as JSON. */
export function formatFor(url: string): Format {
  const host = URL.parse(url)?.hostname ?? "";
  return CHATS.find((chat) => CHAT_HOSTS[chat].test(host)) ?? "json";
}

async function add(
  { client, options, print }: Context<{ id: string; format?: Format }>,
  url: string,
): Promise<number> {
  const { id, format = formatFor(url) } = options;
  const body =
    format === "json"
      ? { format: WebhookFormat.JSON }
      : { format: WebhookFormat.TEMPLATE, template: chatTemplate(format, MESSAGE) };
  const created = await client.subscriptions.createSubscription(
    {
      subscriptionId: id,
      subscription: {
        description: "Alerts about Weir itself",
        filter: FILTER,
        // A retried "opened" must not arrive after its "resolved".
        ordered: true,
        destination: { case: "webhook", value: { url, secretUrl: true, ...body } },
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
  if (!WATCHED_ID.test(id))
    process.stderr.write(
      '/statusz will not notice if this receiver fails. For that, use an id that begins with "alerts-".\n',
    );
  return hasArrived ? 0 : 1;
}
