import { Option } from "commander";

import { type WeirCommand } from "../command/command.ts";
import { notEmpty, readSmallFile, readVariable } from "./option-values.ts";

/** The options that give a webhook's OAuth client and certificates. */
export interface CredentialOptions {
  readonly oauthTokenUrl?: string;
  readonly oauthClientId?: string;
  readonly oauthClientSecretEnv?: string;
  readonly oauthScope?: string;
  readonly removeOauth?: true;
  readonly caFile?: string;
  readonly removeCa?: true;
  readonly clientCertFile?: string;
  readonly clientKeyFile?: string;
  readonly removeClientCert?: true;
}

/** The options that give an existing signing secret. */
export interface SecretOptions {
  readonly secret?: string;
  readonly secretEnv?: string;
}

/** The field that each option sets. */
export const CREDENTIAL_PATHS: Readonly<Record<keyof CredentialOptions, string>> = {
  oauthTokenUrl: "webhook.oauth.token_url",
  oauthClientId: "webhook.oauth.client_id",
  oauthClientSecretEnv: "webhook.oauth.client_secret",
  oauthScope: "webhook.oauth.scope",
  removeOauth: "webhook.oauth",
  caFile: "webhook.tls.ca",
  removeCa: "webhook.tls.ca",
  clientCertFile: "webhook.tls.client_certificate",
  clientKeyFile: "webhook.tls.client_key",
  removeClientCert: "webhook.tls.client_certificate",
};

export function addCredentialOptions(command: WeirCommand): WeirCommand {
  return command
    .option("--oauth-token-url <url>", "send an OAuth 2.0 access token from this token endpoint")
    .option("--oauth-client-id <id>", "the OAuth client's id")
    .option("--oauth-client-secret-env <variable>", "the environment variable with the OAuth client's secret")
    .option("--oauth-scope <scopes>", "the OAuth scopes to ask for, separated by spaces")
    .option("--ca-file <path>", "trust only the certificate authorities in this PEM file")
    .option("--client-cert-file <path>", "present the certificate in this PEM file")
    .option("--client-key-file <path>", "the PEM file with that certificate's private key");
}

/** Adds the options of `update` that take credentials away. */
export function addCredentialRemovals(command: WeirCommand): WeirCommand {
  const oauth = ["oauthTokenUrl", "oauthClientId", "oauthClientSecretEnv", "oauthScope"];
  const client = ["clientCertFile", "clientKeyFile"];
  return command
    .addOption(new Option("--remove-oauth", "stop sending an access token").conflicts(oauth))
    .addOption(new Option("--remove-ca", "trust the usual certificate authorities again").conflicts("caFile"))
    .addOption(new Option("--remove-client-cert", "stop presenting a certificate").conflicts(client));
}

export function addSecretOptions(command: WeirCommand): WeirCommand {
  return command
    .option("--secret <whsec_…>", "sign with a secret that the receiver already has (default: a new one)")
    .addOption(
      new Option("--secret-env <variable>", "read that secret from an environment variable").conflicts(
        "secret",
      ),
    );
}

/** The signing secret that the options give, if any. */
export function readSecret({ secret, secretEnv }: SecretOptions): string | undefined {
  if (secretEnv !== undefined) return readVariable(secretEnv, "--secret-env");
  return secret === undefined ? undefined : notEmpty(secret, "The value of --secret");
}

/** The `oauth` and `tls` fields of a webhook. What the options do not give is empty. */
export async function readCredentials(
  options: CredentialOptions,
): Promise<Record<"oauth" | "tls", Record<string, string>>> {
  const { oauthClientSecretEnv: variable } = options;
  const file = async (path: string | undefined, option: string): Promise<string> =>
    path === undefined ? "" : `${await readSmallFile(path, option)}\n`;
  return {
    oauth: {
      tokenUrl: options.oauthTokenUrl ?? "",
      clientId: options.oauthClientId ?? "",
      clientSecret: variable === undefined ? "" : readVariable(variable, "--oauth-client-secret-env"),
      scope: options.oauthScope ?? "",
    },
    tls: {
      ca: await file(options.caFile, "--ca-file"),
      clientCertificate: await file(options.clientCertFile, "--client-cert-file"),
      clientKey: await file(options.clientKeyFile, "--client-key-file"),
    },
  };
}
