import { Option } from "commander";

import {
  Provider,
  SignatureEncoding,
  SignatureHash,
  type SignatureScheme,
} from "../../sdk/gen/weir/v1/signature_pb.ts";
import { choicesOf, nameOf, valueOf } from "../command/layout.ts";
import { UsageError } from "../command/usage-error.ts";

/** The options that describe a custom signature scheme. Each command has an option of its own for the provider. */
export interface SchemeOptions {
  readonly signatureHeader?: string;
  readonly signatureValue?: string;
  readonly signedText?: string;
  readonly signatureHash?: string;
  readonly signatureEncoding?: string;
  readonly timestampHeader?: string;
}

/** The fields of a SignatureScheme. */
export type SchemeFields = Omit<SignatureScheme, "$typeName" | "$unknown">;

export const SCHEME_OPTIONS: Readonly<Record<keyof SchemeOptions, Option>> = {
  signatureHeader: new Option("--signature-header <name>", "custom scheme: the header with the signature"),
  signatureValue: new Option(
    "--signature-value <text>",
    "custom scheme: the signature header's value, such as 't=${timestamp},v1=${signature}' (default: '${signature}')",
  ),
  signedText: new Option(
    "--signed-text <text>",
    "custom scheme: what is signed, such as '${timestamp}.${body}'. It may also have ${timestamp_ms}, ${method}, ${url} and ${header.NAME} (default: '${body}')",
  ),
  signatureHash: new Option(
    "--signature-hash <hash>",
    "custom scheme: the HMAC's hash (default: sha256)",
  ).choices(choicesOf(SignatureHash)),
  signatureEncoding: new Option(
    "--signature-encoding <encoding>",
    "custom scheme: how the HMAC is written (default: hex)",
  ).choices(choicesOf(SignatureEncoding)),
  timestampHeader: new Option("--timestamp-header <name>", "custom scheme: a header with the timestamp"),
};

/**
 * Returns the whole scheme that the options describe, or undefined without a provider. Weir checks it.
 *
 * @param providerFlag the option that gave `provider`, such as "--extra-signature".
 * @throws UsageError if an option is given without a provider.
 */
export function readSchemeOptions(
  provider: string | undefined,
  options: SchemeOptions,
  providerFlag: string,
): SchemeFields | undefined {
  if (provider === undefined) {
    const given = Object.entries(SCHEME_OPTIONS).find(([name]) => name in options)?.[1];
    if (given === undefined) return undefined;
    throw new UsageError(`${given.long} needs ${providerFlag} custom, with all of the scheme's options.`);
  }
  return {
    provider: valueOf(Provider, provider),
    header: options.signatureHeader ?? "",
    value: options.signatureValue ?? "",
    signedText: options.signedText ?? "",
    hash: valueOf(SignatureHash, options.signatureHash),
    encoding: valueOf(SignatureEncoding, options.signatureEncoding),
    timestampHeader: options.timestampHeader ?? "",
  };
}

/** A scheme from Weir on one line, such as "stripe". */
export function describeScheme(scheme: SchemeFields): string {
  const { header, value, signedText, timestampHeader } = scheme;
  const hmac = `${nameOf(SignatureHash, scheme.hash)} of ${JSON.stringify(signedText)} in ${nameOf(SignatureEncoding, scheme.encoding)}`;
  return [
    nameOf(Provider, scheme.provider),
    header && `${header}: ${value}`,
    signedText && hmac,
    timestampHeader && `timestamp in ${timestampHeader}`,
  ]
    .filter((part) => part !== "")
    .join(", ");
}
