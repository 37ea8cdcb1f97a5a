import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { decodeJwt, jwtVerify } from "jose";
import { afterAll, beforeAll, expect, it } from "vitest";

import { loadConfig } from "#runtime/config.ts";
import { silentLogger } from "#runtime/log.ts";
import { readOrCreateSecret } from "../../dev/launcher/data-folder.ts";
import { createJwtAuthenticate } from "../../server/auth/jwt.ts";
import { createTokenKeys } from "../../server/auth/token-keys.ts";
import { environment } from "../support/programs/launcher.ts";

let folder: string;

beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), "weir-token-"));
});

afterAll(() => rmSync(folder, { recursive: true }));

/** Runs `npm run token` with these arguments, without a running Weir. */
function token(...args: readonly string[]): { status: number | null; stdout: string; stderr: string } {
  const entry = join(import.meta.dirname, "../../dev/token.ts");
  const env = { ...environment(), WEIR_DEV_DATA_DIR: folder };
  return spawnSync(process.execPath, [entry, ...args], { env, encoding: "utf8" });
}

it("says when it creates a key, because a running Weir does not know that key", () => {
  rmSync(join(folder, "jwt-secret"), { force: true });
  expect(token()).toMatchObject({ status: 0, stderr: expect.stringContaining("new signing key") as string });
});

it("prints only a token, signed with the development key, by default with every scope for a day", async () => {
  const secret = readOrCreateSecret(join(folder, "jwt-secret"));
  const { status, stdout, stderr } = token();
  expect({ status, stderr }).toEqual({ status: 0, stderr: "" });
  const { payload, protectedHeader } = await jwtVerify(stdout.trim(), Buffer.from(secret), {
    issuer: "weir-dev",
  });
  expect(stdout).toMatch(/^\S+\n$/);
  expect(protectedHeader.alg).toBe("HS256");
  expect(payload).toMatchObject({
    sub: "dev",
    scope:
      "events.write events.read admin.read admin.write subscriptions.read subscriptions.write deliveries.pull types.write tenants.read tenants.write events.erase keys.read keys.write sources.read sources.write viewers.write",
  });
  expect((payload.exp ?? 0) - (payload.iat ?? 0)).toBe(24 * 3600);
  expect(statSync(join(folder, "jwt-secret")).mode & 0o777).toBe(0o600);
});

function tokenWith(settings: Readonly<Record<string, string>>) {
  const entry = join(import.meta.dirname, "../../dev/token.ts");
  const env = { ...environment(), WEIR_DEV_DATA_DIR: folder, ...settings };
  return spawnSync(process.execPath, [entry, "--scope", "events.read"], { env, encoding: "utf8" });
}

it.each([
  { WEIR_JWT_ISSUER: "weir-dev" },
  {
    WEIR_JWT_ALGORITHM: "HS384",
    WEIR_JWT_ISSUER: "https://login.example",
    WEIR_JWT_AUDIENCE: "weir",
    WEIR_JWT_SCOPE_CLAIMS: "access.roles",
    WEIR_JWT_SCOPE_PREFIX: "weir/",
  },
])("prints a token that a server with a shared secret and %j accepts", async (own) => {
  const settings = { ...own, WEIR_JWT_SECRET: "of another folder ".repeat(3) };
  const { jwt } = loadConfig(["jwt"], { WEIR_JWT_ALGORITHM: "HS256", ...settings });
  const keys = createTokenKeys({ source: jwt.key, algorithm: jwt.algorithm, log: silentLogger });
  const caller = await createJwtAuthenticate({ ...jwt, keys })(`Bearer ${tokenWith(settings).stdout.trim()}`);
  expect(caller).toMatchObject({ principal: "dev", scopes: new Set(["events.read"]) });
});

it("refuses where its token could not work, and points to API keys", () => {
  for (const settings of [
    { WEIR_JWT_ALGORITHM: "RS256", WEIR_JWT_ISSUER: "https://login.example" },
    { WEIR_DATABASE_URL: "postgres://db/weir", WEIR_DEV_DATA_DIR: join(folder, "none") },
  ])
    expect(tokenWith(settings)).toMatchObject({
      status: 1,
      stdout: "",
      stderr: expect.stringContaining("keys create ID --local") as string,
    });
});

it("accepts scopes, a subject and a lifetime", () => {
  const { stdout } = token("--scope", "events.write,events.read", "--sub", "alice", "--ttl", "1.5h");
  const payload = decodeJwt(stdout.trim());
  expect(payload).toMatchObject({ sub: "alice", scope: "events.write events.read" });
  expect((payload.exp ?? 0) - (payload.iat ?? 0)).toBe(90 * 60);
});

it.each([
  [["--scope", "events.wirte"], "--scope: events.wirte is not a scope"],
  [["--scope", ""], "--scope: an empty value is not a scope"],
  [["--sub", ""], "--sub is empty"],
  [["--ttl", "soon"], "--ttl: must be a duration"],
  [["--ttl", "0s"], "--ttl: must be a duration"],
  [["--who", "me"], "Unknown option '--who'"],
])("rejects %j and prints the usage", (args, message) => {
  const { status, stdout, stderr } = token(...args);
  expect({ status, stdout }).toEqual({ status: 1, stdout: "" });
  expect(stderr).toContain(message);
  expect(stderr).toContain("Usage: npm run token");
});
