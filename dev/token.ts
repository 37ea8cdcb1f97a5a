import { existsSync } from "node:fs";
import { parseArgs } from "node:util";

import { isPullScope } from "#core/scope-claims.ts";
import { join } from "node:path";
import { SignJWT } from "jose";

import { IS_CLONE } from "#runtime/installation.ts";
import { duration } from "#runtime/settings/schemas.ts";
import { openDataFolder, readOrCreateSecret } from "./launcher/data-folder.ts";

/** The issuer of a local Weir's tokens. */
export const DEV_ISSUER = "weir-dev";

/** Every scope that a token can carry. */
export const ALL_SCOPES = [
  "events.write",
  "events.read",
  "admin.read",
  "admin.write",
  "subscriptions.read",
  "subscriptions.write",
  "deliveries.pull",
  "types.write",
  "tenants.read",
  "tenants.write",
  "events.erase",
  "keys.read",
  "keys.write",
] as const;

const USAGE = `Usage: ${IS_CLONE ? "npm run token --" : "weir token"} [--scope SCOPES] [--sub NAME] [--ttl DURATION]

  --scope  comma-separated scopes (${ALL_SCOPES.join(",")}); all of them by default.
           deliveries.pull:ID allows pulling from one subscription only
  --sub    the subject; "dev" by default
  --ttl    the lifetime, such as 30m, 12h or 7d; 24h by default, at most 365d
`;

const SECRET_FILE = "jwt-secret";

const ttlSchema = duration("1s", "365d");

/** The HS256 secret of a local Weir. Created if missing. */
export function devSecret(dataFolder: string): string {
  return readOrCreateSecret(join(dataFolder, SECRET_FILE));
}

/** The secret from a .weir/env that this shell has sourced, or else the secret of the data folder. */
function activeSecret(): string {
  const { WEIR_JWT_ISSUER: issuer, WEIR_JWT_SECRET: secret } = process.env;
  if (issuer === DEV_ISSUER && secret) return secret;
  const folder = openDataFolder();
  if (!existsSync(join(folder, SECRET_FILE))) {
    process.stderr.write(
      `Creating a new signing key in ${folder}. A Weir that is already running will reject this token: ` +
        "run the command in the folder where that Weir was started.\n",
    );
  }
  return devSecret(folder);
}

/** Signs a development token, with scopes formatted as in RFC 8693. `ttlMs` is rounded down to whole seconds. */
export function signDevToken(
  secret: string,
  claims: { readonly scopes: readonly string[]; readonly subject: string; readonly ttlMs: number },
): Promise<string> {
  const now = Math.floor(Date.now() / 1000);
  return new SignJWT({ scope: claims.scopes.join(" ") })
    .setProtectedHeader({ alg: "HS256", typ: "JWT" })
    .setIssuer(DEV_ISSUER)
    .setSubject(claims.subject)
    .setIssuedAt(now)
    .setExpirationTime(now + Math.floor(claims.ttlMs / 1000))
    .sign(new TextEncoder().encode(secret));
}

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      scope: { type: "string", default: ALL_SCOPES.join(",") },
      sub: { type: "string", default: "dev" },
      ttl: { type: "string", default: "24h" },
      help: { type: "boolean", default: false },
    },
  });
  if (values.help) return void process.stdout.write(USAGE);
  const scopes = values.scope.split(/[\s,]+/).filter((scope) => scope !== "");
  const unknown = scopes.filter(
    (scope) => !(ALL_SCOPES as readonly string[]).includes(scope) && !isPullScope(scope),
  );
  if (unknown.length > 0 || scopes.length === 0)
    throw new Error(
      `--scope: ${unknown.join(", ") || "an empty value"} is not a scope. Choose from ${ALL_SCOPES.join(", ")}, deliveries.pull:ID.`,
    );
  // Weir rejects tokens without a subject, and "$USER" is empty in many containers.
  if (values.sub === "") throw new Error("--sub is empty. Give the name of a user or service.");
  const ttl = ttlSchema.safeParse(values.ttl);
  if (!ttl.success) throw new Error(`--ttl: ${ttl.error.issues[0]?.message}.`);
  const claims = { scopes, subject: values.sub, ttlMs: ttl.data };
  process.stdout.write(`${await signDevToken(activeSecret(), claims)}\n`);
}

if (import.meta.main) {
  try {
    await main();
  } catch (error) {
    process.stderr.write(`${(error as Error).message}\n\n${USAGE}`);
    process.exitCode = 1;
  }
}
