import { Option } from "commander";

import { type WeirCommand } from "../command/command.ts";
import { notEmpty, readVariable } from "./option-values.ts";

/** The options that give an existing signing secret. */
export interface SecretOptions {
  readonly secret?: string;
  readonly secretEnv?: string;
}

export function addSecretOptions(command: WeirCommand): WeirCommand {
  return command
    .option("--secret <whsec_…>", "sign with a secret that the receiver already has (default: a new secret)")
    .addOption(
      new Option("--secret-env <variable>", "read the signing secret from an environment variable").conflicts(
        "secret",
      ),
    );
}

/** The signing secret that the options give, if any. */
export function readSecret({ secret, secretEnv }: SecretOptions): string | undefined {
  if (secretEnv !== undefined) return readVariable(secretEnv, "--secret-env");
  return secret === undefined ? undefined : notEmpty(secret, "The value of --secret");
}
