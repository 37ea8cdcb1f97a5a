import { spawnSync } from "node:child_process";
import { getCompileCacheDir } from "node:module";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { SETTINGS } from "./settings.ts";
import { pageOfSetting, settingsPages } from "./settings-page.ts";
import { type AnyGroup } from "./settings/setting.ts";

const names = Object.values<AnyGroup>(SETTINGS).flatMap((group) =>
  Object.values(group.settings).map((setting) => setting.name),
);

/** What `npm run config` prints in an environment, and its exit code. */
function list(env: Readonly<Record<string, string>>): {
  readonly status: number | null;
  readonly stdout: string;
  readonly stderr: string;
} {
  const program = join(import.meta.dirname, "list-settings.ts");
  return spawnSync(process.execPath, [program], {
    env: { NODE_COMPILE_CACHE: getCompileCacheDir(), ...env },
    encoding: "utf8",
  });
}

describe("the pages of settings", () => {
  const pages = settingsPages();
  const rowsOf = (path: string) =>
    Array.from(pages.get(path)!.matchAll(/^\| `(WEIR_\w+)`/gm), ([, name]) => name!);
  const main = rowsOf("docs/reference/settings.md");
  const advanced = rowsOf("docs/reference/advanced-settings.md");

  it("start with twelve common settings, and then have one row for every setting", () => {
    expect(new Set(names).size).toBe(names.length);
    expect(main.slice(0, 2)).toEqual(["WEIR_DATABASE_URL", "WEIR_SECRET_KEYS"]);
    expect([...main.slice(12), ...advanced].toSorted()).toEqual(names.toSorted());
  });

  it("have each setting on the page that messages name for it", () => {
    expect(advanced).toContain("WEIR_ADMIN_QUEUE");
    expect(names.filter((name) => !rowsOf(pageOfSetting(name)).includes(name))).toEqual([]);
  });
});

describe("npm run config", () => {
  it("hides the user and password of a URL that must not have them", () => {
    const { stdout, stderr } = list({
      WEIR_JWKS_URL: "https://alice:hunter2@issuer/keys",
      WEIR_JWT_ALGORITHM: "ES256",
    });
    expect(stdout + stderr).not.toContain("hunter2");
    expect(stderr).toContain("  WEIR_JWKS_URL must not contain a user name or password");
  });

  it("lists every setting with its value, unit, default and description", () => {
    const { stdout: text } = list({ WEIR_PORT: "9090" });
    expect(
      [...text.matchAll(/^ {2}(WEIR_\w+) = /gm)].map((match) => match[1]).slice(0, names.length),
    ).toEqual(names);
    expect(text).toContain("  WEIR_PORT = 9090\n      The single port for Connect");
    expect(text).toContain("      port; default 8080\n");
    expect(text).toContain("  WEIR_METRICS_PORT = (not set)\n");
  });

  it("exits with 0 if the settings are valid, and warns about unknown variables", () => {
    const { status, stderr } = list({
      WEIR_DATABASE_URL: "postgres://weir@db/weir",
      WEIR_KAFKA_BROKERS: "kafka:9092",
      WEIR_JWT_ALGORITHM: "EdDSA",
      WEIR_JWKS_URL: "https://issuer/keys",
      WEIR_JWT_AUDIENCE: "weir",
      WEIR_PROT: "1",
    });
    expect(stderr).toBe("WEIR_PROT is not a setting and is ignored; did you mean WEIR_PORT?\n");
    expect(status).toBe(0);
  });

  it("still lists the settings if some are invalid, reports them, and exits with 1", () => {
    const { status, stdout, stderr } = list({ WEIR_PORT: "99999" });
    expect(stdout).toContain("  WEIR_PORT = 99999\n");
    expect(stderr).toContain("  WEIR_PORT must be from 0 to 65535\n");
    expect(stderr).toContain("  WEIR_DATABASE_URL is not set.");
    expect(status).toBe(1);
  });

  it("reports problems without showing secrets", () => {
    const { stdout, stderr } = list({
      WEIR_DATABASE_URL: "postgres://weir:hunter2@db/weir",
      WEIR_READ_DATABASE_URL: "hunter2",
      WEIR_JWT_SECRET: "hunter2",
      WEIR_JWT_ALGORITHM: "HS256",
      WEIR_KAFKA_PASSWORD: "hunter2",
      WEIR_OTLP_ENDPOINT: "http://alice:hunter2@collector:4318/hidden?a=b@c",
      WEIR_KAFKA_BROKER: "kafka:9092",
    });
    expect(stdout + stderr).not.toContain("hunter2");
    expect(stdout).toContain("  WEIR_OTLP_ENDPOINT = http://(hidden)@collector:4318/hidden?a=b@c\n");
    expect(stdout).toContain("  WEIR_DATABASE_URL = (set, hidden)\n");
    expect(stderr).toContain(
      "  WEIR_JWT_SECRET must have at least 32 bytes, 48 for HS384, 64 for HS512; it has 7\n",
    );
    expect(stderr).toContain(
      "WEIR_KAFKA_BROKER is not a setting and is ignored; did you mean WEIR_KAFKA_BROKERS?\n",
    );
  });
});
