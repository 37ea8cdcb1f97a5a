import { Option } from "commander";

import { createWeirAdminClient, type Source } from "../../sdk/admin.ts";
import { type Subscription, WebhookFormat } from "../../sdk/deliveries.ts";
import { Provider, SignatureEncoding, SignatureHash } from "../../sdk/gen/weir/v1/signature_pb.ts";
import {
  type Forwarding,
  forwardingOf,
  restrictToSource,
  sourceRequiredBy,
} from "../../lib/frontend/sources/forwarding.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { nameOf } from "../command/layout.ts";
import { UsageError } from "../command/usage-error.ts";
import { SCHEME_OPTIONS } from "../signatures/scheme-options.ts";
import { sourceName } from "../sources/name.ts";
import { FORMAT_OPTIONS, type FormatOptions } from "./body-format.ts";
import { type ExtraSignatureOptions } from "./extra-signature.ts";
import { type HeaderOptions } from "./headers.ts";
import { readVariable } from "./option-values.ts";
import { type SecretOptions } from "./secret.ts";

/** --source, and the options that it stands for. */
export interface SourceOptions
  extends ConnectionOptions, FormatOptions, HeaderOptions, ExtraSignatureOptions, SecretOptions {
  readonly source?: string;
  readonly filter?: string;
  readonly userAgent?: string;
  readonly retryStatuses?: unknown;
  readonly retryAllStatuses?: boolean;
}

/** The options of `update` that decide on the filter. */
export interface FilterOptions {
  readonly filter?: string;
  readonly anyPrincipal?: true;
}

export const SOURCE_OPTION: Option = new Option(
  "--source <id>",
  "forward only this webhook source's events, as its provider sends them, signed with the handler's secret in --secret-env " +
    "(needs the scope sources.read; see docs/guides/receiving-webhooks.md)",
).conflicts([
  ...Object.keys({ ...FORMAT_OPTIONS, ...SCHEME_OPTIONS }),
  "extraSignature",
  "extraSecretEnv",
  "secret",
  "tenant",
]);

export const ANY_PRINCIPAL_OPTION: Option = new Option(
  "--any-principal",
  "let --filter drop the condition that events come from a webhook source",
);

/**
 * Returns the options with those that --source stands for. Without --source, they are unchanged.
 *
 * @param isWebhook if not, only the filter changes.
 */
export async function expandSource<Options extends SourceOptions>(
  options: Options,
  isWebhook = true,
): Promise<Options> {
  if (options.source === undefined) return options;
  const { secretEnv, ...others } = options;
  if (isWebhook && secretEnv === undefined)
    throw new UsageError(
      "--source needs --secret-env, with the secret that the handler checks. Weir never signs with a source's secret.",
    );
  const { client } = connect(options, createWeirAdminClient);
  const { source } = await client.sources.getSource({ name: sourceName(options.source) });
  const filter = restrictToSource(options.filter ?? "", source!.name);
  if (!isWebhook) return { ...options, filter };

  const { secret, retry, webhook } = readForwarding(source!, readVariable(secretEnv!, "--secret-env"));
  const scheme = webhook.extraSignature?.scheme;
  return {
    ...(options.retryStatuses === undefined && retry),
    ...(webhook.userAgent !== "" && { userAgent: webhook.userAgent }),
    ...(others as Options),
    filter,
    format: nameOf(WebhookFormat, webhook.format),
    header: [...toArguments(webhook.headers), ...(options.header ?? [])],
    eventHeader: [...toArguments(webhook.eventHeaders), ...(options.eventHeader ?? [])],
    ...(secret !== "" && { secretEnv }),
    ...(scheme && {
      extraSignature: nameOf(Provider, scheme.provider),
      extraSecretEnv: secretEnv,
      signatureHeader: scheme.header,
      signatureValue: scheme.value,
      signedText: scheme.signedText,
      signatureHash: nameOf(SignatureHash, scheme.hash),
      signatureEncoding: nameOf(SignatureEncoding, scheme.encoding),
      timestampHeader: scheme.timestampHeader,
    }),
  };
}

/**
 * Returns the options of an update, with a new filter that stays within the stored filter's source, so that it cannot get
 * a forgery signed by accident. A filter that names a source of its own is unchanged.
 */
export function keepSource<Options extends FilterOptions>(options: Options, storedFilter: string): Options {
  const { filter, anyPrincipal } = options;
  if (anyPrincipal && filter === undefined) throw new UsageError("--any-principal needs --filter.");
  const source = sourceRequiredBy(storedFilter);
  if (anyPrincipal || filter === undefined || source === undefined) return options;
  if (sourceRequiredBy(filter) !== undefined) return options;
  process.stderr.write("The filter keeps its condition on the source. To drop that, add --any-principal.\n");
  return { ...options, filter: restrictToSource(filter, source) };
}

/** Whether a subscription forwards a source to a handler that checks the extra signature, with a secret of its own. */
export function signsAsProvider({ filter, destination }: Subscription): boolean {
  const hasOwnSecret = destination.case === "webhook" && destination.value.extraSignature?.hasSecret === true;
  return hasOwnSecret && sourceRequiredBy(filter) !== undefined;
}

function readForwarding(source: Source, secret: string): Forwarding {
  try {
    return forwardingOf(source, secret);
  } catch (error) {
    throw new UsageError((error as Error).message);
  }
}

function toArguments(headers: Readonly<Record<string, string>>): string[] {
  return Object.entries(headers).map(([name, value]) => `${name}=${value}`);
}
