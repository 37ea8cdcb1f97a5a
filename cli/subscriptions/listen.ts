import crypto from "node:crypto";
import { styleText } from "node:util";

import { create } from "@bufbuild/protobuf";
import { Option } from "commander";

import { createWeirDeliveryClient } from "../../sdk/deliveries.ts";
import {
  checkCanSign,
  checkCustomHeader,
  classifyResponse,
  createForgeryTest,
  createSigner,
  createWebhookEncoder,
  FORGERY,
  formatOf,
  PROVIDERS,
  readAddedHeaders,
  retriedStatuses,
  type Signing,
  withSecond,
} from "../../sdk/deliveries/webhook-request.ts";
import { type Webhook, WebhookFormat, WebhookSchema } from "../../sdk/gen/weir/v1/subscription_pb.ts";
import { type ConsumeHandler, type PlainEvent } from "../../sdk/index.ts";
import { duration, filterArgument, integer, repeated } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { connectionNotices } from "../command/connection-notices.ts";
import { stopOnSignals } from "../command/stop.ts";
import { UsageError } from "../command/usage-error.ts";
import { excerpt, nameOf } from "../command/layout.ts";
import { jsonLine } from "../command/json.ts";
import { addTenantOption, parentOf, type TenantOption } from "../deliveries/subcommand.ts";
import { warnOfUnknownTypes } from "../event-types/unknown-types.ts";
import { withoutControls } from "../output/control-characters.ts";
import { openOutput, OutputError } from "../output/output.ts";
import { SCHEME_OPTIONS } from "../signatures/scheme-options.ts";
import { FORMAT_OPTIONS, type FormatOptions, readFormat } from "./body-format.ts";
import {
  EXTRA_SECRET_OPTION,
  EXTRA_SIGNATURE_OPTION,
  type ExtraSignatureOptions,
  readExtraScheme,
  readExtraSecret,
} from "./extra-signature.ts";
import { addSecretOptions, readSecret, type SecretOptions } from "./secret.ts";
import { forward, type Forwarded, parseTargetUrl, signingSecret, type Target } from "./forward.ts";
import { EVENT_HEADER_OPTION, type HeaderOptions, readEventHeaders, readHeaders } from "./headers.ts";
import { expandSource, SOURCE_OPTION, type SourceOptions } from "./source.ts";
import { createTemporarySubscription } from "./temporary.ts";

interface Options
  extends
    ConnectionOptions,
    HeaderOptions,
    FormatOptions,
    SecretOptions,
    ExtraSignatureOptions,
    SourceOptions,
    TenantOption {
  readonly forwardTo: string;
  readonly skipVerify?: true;
  readonly timeout: number;
  readonly concurrency: number;
  readonly json?: true;
}

const MAX_TIMEOUT_MS = 300_000;

/** Defines `weir listen`. */
export function define(command: WeirCommand): void {
  addSecretOptions(addTenantOption(command).addOption(SOURCE_OPTION));
  for (const option of [EXTRA_SIGNATURE_OPTION, EXTRA_SECRET_OPTION, ...Object.values(SCHEME_OPTIONS)])
    command.addOption(option);
  command
    .addOption(FORMAT_OPTIONS.format)
    .addOption(FORMAT_OPTIONS.template)
    .addOption(FORMAT_OPTIONS.templateFile)
    .description(
      "Post events to a local server as signed webhooks, until Ctrl-C. The server needs no public URL. A request that " +
        "fails is retried after 1, 5 and 30 seconds, unless it gets a 4xx status that a webhook would not retry.\n\n" +
        "It uses a temporary pull subscription, which it deletes when it stops. If it is killed, a later weir listen " +
        "deletes the subscription once a delivery has waited for an hour.",
    )
    .addArgument(filterArgument('type = "com.acme.order.*"'))
    .requiredOption("--forward-to <url>", "where to post the events, such as localhost:3000/webhook")
    .option("--skip-verify", "accept any certificate of an https server")
    .option("--header <name:value>", "send this header (repeatable)", repeated)
    .option(
      "--header-env <name=variable>",
      "send a header with the value of an environment variable (repeatable)",
      repeated,
    )
    .option("--header-file <name=path>", "send a header with the content of a file (repeatable)", repeated)
    .addOption(EVENT_HEADER_OPTION)
    .addOption(
      new Option("--timeout <duration>", "the timeout of each request, up to 5m")
        .argParser(duration)
        .default(15_000, "15s"),
    )
    .option("--concurrency <n>", "the maximum number of concurrent requests", integer(1, 500), 1)
    .option("--json", "print each result as a line of JSON")
    .connectionOptions("the scopes subscriptions.write, deliveries.pull and events.read")
    .exitCodes({
      0: "stopped by a signal, or because the output pipe was closed",
      2: "invalid arguments or filter",
      3: "Weir rejected a request, or the output failed",
    })
    .handler(listen);
}

async function listen(given: Options, givenFilter = ""): Promise<number> {
  const { filter, ...options } = await expandSource({ ...given, filter: givenFilter });
  const secret = signingSecret(readSecret(options));
  const headers = await readHeaders(options);
  const webhook = await webhookOf(options, headers);
  let target = targetOf(options, webhook, headers, secret);
  const { url, client } = connect(options, createWeirDeliveryClient);
  // SIGHUP: the terminal was closed.
  using stop = stopOnSignals(["SIGINT", "SIGTERM", "SIGHUP"]);
  const output = openOutput(stop.signal);
  const signal = AbortSignal.any([stop.signal, output.closed]);

  const retried = retriedStatuses({ statuses: [], allStatuses: options.retryAllStatuses });
  const handler: ConsumeHandler = async (event, delivery) => {
    const { isSent, ...result } = await forward(target, delivery, signal);
    const { attempt } = delivery;
    const line = options.json
      ? jsonLine({ event: event.name, type: event.type, attempt, ...result })
      : describeResult(event, attempt, result);
    if (!signal.aborted) await output.write(line).catch((error: OutputError) => stop.abort(error));
    if (isSent && classifyResponse({ status: result.status }, retried, 0).outcome === "RETRYABLE")
      throw new Error(result.error ?? `HTTP ${result.status}: ${result.response}`);
  };

  {
    const parent = parentOf(options);
    await using subscription = await createTemporarySubscription(client, parent, filter);
    if (subscription.name.startsWith("tenants/")) {
      const withDefaults = (await client.subscriptions.previewWebhook({ parent, webhook })).webhook;
      target = targetOf(options, withDefaults!, headers, secret);
    } else target = { ...target, encode: refusingForgeries(target.encode, webhook, filter) };
    await warnOfUnknownTypes(options, filter, { subscription: subscription.name });
    process.stderr.write(
      `Forwarding ${filter === "" ? "all" : "matching"} events to ${target.url.href} through ${subscription.name}.\n` +
        `Signing secret: ${given.secretEnv === undefined ? secret : "from --secret-env"}\nReady. Press Ctrl-C to stop.\n`,
    );
    await client.consume(subscription.name, handler, {
      concurrency: options.concurrency,
      signal,
      // The handler prints each failure.
      onError() {},
      ...connectionNotices(url),
    });
  }
  if (stop.signal.reason instanceof OutputError) throw stop.signal.reason;
  return output.end(0);
}

/** The settings that a tenant's webhook can have defaults for, and the names of the custom headers. */
async function webhookOf(options: Options, headers: Target["headers"]): Promise<Webhook> {
  const scheme = readExtraScheme(options);
  return create(WebhookSchema, {
    ...(await readFormat(options)),
    ...(scheme && { extraSignature: { scheme } }),
    eventHeaders: readEventHeaders(options),
    userAgent: options.userAgent ?? "",
    headers: Object.fromEntries([...headers.keys()].map((name) => [name, ""])),
  });
}

function targetOf(options: Options, webhook: Webhook, headers: Target["headers"], secret: string): Target {
  const { timeout: timeoutMs } = options;
  if (timeoutMs < 1 || timeoutMs > MAX_TIMEOUT_MS) throw new UsageError("--timeout must be from 1ms to 5m.");
  for (const [name, value] of headers) {
    const problem = checkCustomHeader(name, value);
    if (problem !== undefined) throw new UsageError(`The header ${name} cannot be sent. ${problem}`);
  }
  return {
    url: parseTargetUrl(options.forwardTo),
    signings: signingsOf(options, webhook, secret, [...headers.keys()]),
    encode: encoderOf(webhook),
    headers,
    userAgent: webhook.userAgent || "Weir",
    timeoutMs,
    skipVerify: options.skipVerify ?? false,
  };
}

/** It also checks that no header is set twice. */
function signingsOf(
  options: Options,
  { extraSignature, eventHeaders }: Webhook,
  secret: string,
  custom: readonly string[],
): Signing[] {
  const check = (field: string, problem: string | undefined): void => {
    if (problem !== undefined) throw new UsageError(`${field}: ${problem}`);
  };
  const added = { custom, hasOAuth: false, scheme: extraSignature?.scheme, eventHeaders };
  const scheme = readAddedHeaders(added, undefined, check);
  const extraSecret = readExtraSecret(options);
  const signing = (format: Signing["format"], key: string): Signing => ({
    format,
    signers: [createSigner(format, key, crypto)],
  });
  const standard = signing(PROVIDERS.standard.format, secret);
  if (scheme === undefined) {
    if (extraSecret !== undefined) throw new UsageError("--extra-secret-env needs --extra-signature.");
    return [standard];
  }
  const [format, key] = [formatOf(scheme), extraSecret ?? secret];
  check("--extra-secret-env", checkCanSign(format, key, crypto));
  return [standard, ...withSecond(format).map((each) => signing(each, key))];
}

function encoderOf({ format, template, eventHeaders }: Webhook): Target["encode"] {
  try {
    return createWebhookEncoder(format, template, eventHeaders);
  } catch (error) {
    throw new UsageError((error as Error).message);
  }
}

/** Not for a tenant, who is not told who sent an event. */
function refusingForgeries(encode: Target["encode"], webhook: Webhook, filter: string): Target["encode"] {
  const isForgery = createForgeryTest({ ...webhook, format: nameOf(WebhookFormat, webhook.format) }, filter);
  return (message) => {
    if (isForgery({ event: message.cloudEvent!, principal: message.principal })) throw new Error(FORGERY);
    return encode(message);
  };
}

function isSuccess({ status = 0 }: Forwarded): boolean {
  return status >= 200 && status < 300;
}

function describeResult({ type, name }: PlainEvent, attempt: number, result: Forwarded): string {
  const cells = [
    styleText("dim", new Date().toTimeString().slice(0, 8)),
    styleText(isSuccess(result) ? "green" : "red", String(result.status ?? "ERR")),
    `${result.durationMs}ms`.padStart(6),
    withoutControls(`${type}  ${name}`),
    attempt > 1 ? `(attempt ${attempt})` : "",
    isSuccess(result) ? "" : excerpt(result.error ?? result.response ?? ""),
  ];
  return `${cells.filter((cell) => cell !== "").join("  ")}\n`;
}
