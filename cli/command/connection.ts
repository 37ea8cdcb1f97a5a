import type { WeirClientOptions } from "../../sdk/index.ts";
import { UsageError } from "./usage-error.ts";

/** The address of a local Weir. */
export const DEFAULT_URL = "http://127.0.0.1:8080";

/** The options that `WeirCommand.connectionOptions` adds. */
export interface ConnectionOptions {
  readonly url?: string;
  readonly token?: string;
}

/**
 * Creates an SDK client from the options and the environment, as in `connect(options, createWeirAdminClient)`. Throws a
 * UsageError if the token is missing or malformed, or the URL is invalid.
 */
export function connect<Client>(
  options: ConnectionOptions,
  createClient: (options: WeirClientOptions) => Client,
): { readonly url: string; readonly client: Client } {
  const token = tokenOf(options);
  const url = urlOf(options);
  try {
    return {
      url,
      client: createClient({ baseUrl: url, token, logger: { warn: toStderr, error: toStderr } }),
    };
  } catch (error) {
    throw new UsageError(`--url: ${(error as Error).message}.`);
  }
}

function toStderr(message: string): void {
  process.stderr.write(`${message}\n`);
}

/** Returns the URL from --url, WEIR_URL or the default, in that order. */
export function urlOf(options: ConnectionOptions): string {
  return options.url ?? process.env["WEIR_URL"] ?? DEFAULT_URL;
}

/** Whether the command calls with a tenant's token. Throws a UsageError if the token is missing or malformed. */
export function isTenant(options: ConnectionOptions): boolean {
  return /^weir_[tv]t_/.test(tokenOf(options));
}

/** Returns the database URL from the argument or WEIR_OUTBOX_URL. Throws a UsageError, which never shows the URL. */
export function outboxUrlOf(argument: string | undefined): string {
  const url = argument ?? process.env["WEIR_OUTBOX_URL"] ?? "";
  if (/^postgres(ql)?:\/\//.test(url)) return url;
  throw new UsageError(
    "A database URL that begins with postgres:// is required: pass it or set WEIR_OUTBOX_URL.",
  );
}

function tokenOf(options: ConnectionOptions): string {
  const token = (options.token ?? process.env["WEIR_TOKEN"] ?? "").trim();
  if (token === "") {
    throw new UsageError(
      "A token is required: set WEIR_TOKEN or pass --token. For a local Weir, `weir token` prints one (in a clone, `npm run --silent token`). " +
        "Elsewhere, `weir keys create admin --local` prints the first API key.",
    );
  }
  if (!/^[!-~]+$/.test(token)) {
    const name = options.token === undefined ? "WEIR_TOKEN" : "--token";
    throw new UsageError(
      `${name} is not a valid token: it must be printable ASCII without spaces or line breaks.`,
    );
  }
  return token;
}
