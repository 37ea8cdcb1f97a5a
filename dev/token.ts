import { existsSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";

import { SignJWT } from "jose";

import { parseDuration } from "#core/duration.ts";
import { DEFAULT_SCOPE_CLAIMS, isKnownScope, scopeAdvice, SCOPES } from "#core/scope-claims.ts";
import { DAY_MS } from "#core/time-units.ts";
import { type Config, loadConfig, settingText } from "#runtime/config.ts";
import { IS_CLONE, weirCommand } from "#runtime/installation.ts";
import { JWT } from "#runtime/settings/jwt.ts";
import { dataFolderPath, openDataFolder, readOrCreateSecret } from "./launcher/data-folder.ts";

/** The issuer of a local Weir's tokens. */
export const DEV_ISSUER = "weir-dev";

/** Every scope that a token can carry. */
export const ALL_SCOPES: readonly string[] = SCOPES;

const USAGE = `Usage: ${IS_CLONE ? "npm run token --" : "weir token"} [--scope SCOPES] [--sub NAME] [--ttl DURATION]

  --scope  comma-separated scopes (${SCOPES.join(",")}); all of them by default.
           events.write:SOURCE, events.read:TYPE and deliveries.pull:ID are their narrow forms
  --sub    the subject; "dev" by default
  --ttl    the lifetime, such as 30m, 12h or 7d; 24h by default, at most 365d
`;

const SECRET_FILE = "jwt-secret";

const MAX_TTL_MS = 365 * DAY_MS;

/** The HS256 secret of a local Weir. Created if missing. */
export function devSecret(dataFolder: string): string {
  return readOrCreateSecret(join(dataFolder, SECRET_FILE));
}

/** What a server expects of a token, and the secret to sign it with. */
interface Signer extends Pick<Config["jwt"], "algorithm" | "issuer" | "audiences" | "scopeClaims"> {
  readonly secret: string;
}

interface Claims {
  readonly scopes: readonly string[];
  readonly subject: string;
  readonly ttlMs: number;
}

function devSigner(secret: string): Signer {
  return {
    secret,
    algorithm: "HS256",
    issuer: DEV_ISSUER,
    audiences: undefined,
    scopeClaims: DEFAULT_SCOPE_CLAIMS,
  };
}

/** Follows the WEIR_JWT_ settings of this shell if there are any, and otherwise signs for the Weir of the data folder. */
function activeSigner(): Signer {
  const useKeys = `Create an API key instead: \`${weirCommand("keys create ID --local")}\`.`;
  if (Object.values(JWT.settings).some((setting) => settingText(setting) !== undefined)) {
    const algorithm = settingText(JWT.settings.algorithm) ?? "HS256";
    const { jwt } =
      settingText(JWT.settings.secret) === undefined
        ? {}
        : loadConfig(["jwt"], { ...process.env, WEIR_JWT_ALGORITHM: algorithm });
    if (jwt?.key.kind === "secret") return { ...jwt, secret: jwt.key.secret };
    throw new Error(
      `The WEIR_JWT_ settings have no WEIR_JWT_SECRET, so only your identity provider can sign tokens. ${useKeys} ` +
        "For a Weir that `weir start` runs, unset those settings.",
    );
  }
  const folder = dataFolderPath();
  if (!existsSync(join(folder, SECRET_FILE))) {
    if (process.env["WEIR_DATABASE_URL"])
      throw new Error(`A server without WEIR_JWT_ settings would reject the token. ${useKeys}`);
    process.stderr.write(
      `Creating a new signing key in ${folder}. A Weir that is already running will reject this token: ` +
        "run the command in the folder where that Weir was started.\n",
    );
  }
  return devSigner(devSecret(openDataFolder()));
}

/** Signs a token for a local Weir. `ttlMs` is rounded down to whole seconds. */
export function signDevToken(secret: string, claims: Claims): Promise<string> {
  return signToken(devSigner(secret), claims);
}

/** Scopes are formatted as in RFC 8693. */
function signToken(
  { secret, algorithm, issuer, audiences, scopeClaims }: Signer,
  claims: Claims,
): Promise<string> {
  const now = Math.floor(Date.now() / 1000);
  return new SignJWT({
    [scopeClaims.names[0]!]: claims.scopes.map((scope) => scopeClaims.prefix + scope).join(" "),
    ...(issuer !== undefined && { iss: issuer }),
    ...(audiences !== undefined && { aud: audiences[0]! }),
  })
    .setProtectedHeader({ alg: algorithm, typ: "JWT" })
    .setSubject(claims.subject)
    .setIssuedAt(now)
    .setExpirationTime(now + Math.floor(claims.ttlMs / 1000))
    .sign(new TextEncoder().encode(secret));
}

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      scope: { type: "string", default: SCOPES.join(",") },
      sub: { type: "string", default: "dev" },
      ttl: { type: "string", default: "24h" },
      help: { type: "boolean", default: false },
    },
  });
  if (values.help) return void process.stdout.write(USAGE);
  const scopes = values.scope.split(/[\s,]+/).filter((scope) => scope !== "");
  const unknown = scopes.length === 0 ? "an empty value" : scopes.find((scope) => !isKnownScope(scope));
  if (unknown !== undefined) throw new Error(`--scope: ${unknown} is not a scope. ${scopeAdvice(unknown)}`);
  // Weir rejects tokens without a subject, and "$USER" is empty in many containers.
  if (values.sub === "") throw new Error("--sub is empty. Give the name of a user or service.");
  if (/^(apiKeys|sources)\/|^weir:system$/.test(values.sub))
    throw new Error("--sub is reserved for Weir's own use. Give the name of a user or service.");
  const ttlMs = parseDuration(values.ttl);
  if (ttlMs === undefined || ttlMs < 1_000 || ttlMs > MAX_TTL_MS)
    throw new Error("--ttl: must be a duration from 1s to 365d, such as 12h.");
  const claims = { scopes, subject: values.sub, ttlMs };
  process.stdout.write(`${await signToken(activeSigner(), claims)}\n`);
}

if (import.meta.main) {
  try {
    await main();
  } catch (error) {
    process.stderr.write(`${(error as Error).message}\n\n${USAGE}`);
    process.exitCode = 1;
  }
}
