import { Option } from "commander";

import { EXTRA_PROVIDERS } from "../../sdk/deliveries/webhook-request.ts";
import { readSchemeOptions, type SchemeFields, type SchemeOptions } from "../signatures/scheme-options.ts";
import { readVariable } from "./option-values.ts";

/** The options that give a webhook's extra signature. */
export interface ExtraSignatureOptions extends SchemeOptions {
  readonly extraSignature?: string;
  readonly extraSecretEnv?: string;
}

export const EXTRA_SIGNATURE_OPTION: Option = new Option(
  "--extra-signature <provider>",
  "add a second signature in this provider's format (see docs/reference/signatures.md)",
).choices(EXTRA_PROVIDERS);

export const EXTRA_SECRET_OPTION: Option = new Option(
  "--extra-secret-env <variable>",
  "the environment variable with the extra signature's secret (initially the signing secret)",
);

/** The scheme that the options give, if any. */
export function readExtraScheme(options: ExtraSignatureOptions): SchemeFields | undefined {
  return readSchemeOptions(options.extraSignature, options, "--extra-signature");
}

/** The secret that the options give, if any. */
export function readExtraSecret({ extraSecretEnv }: ExtraSignatureOptions): string | undefined {
  return extraSecretEnv === undefined ? undefined : readVariable(extraSecretEnv, "--extra-secret-env");
}
