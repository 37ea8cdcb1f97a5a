import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it } from "vitest";

import { readLocalSettings } from "#runtime/local-weir.ts";

import { readEnvironment } from "./environment.ts";
import { writeEnvFile } from "./env-file.ts";

const KEYS = { jwtSecret: "secret".repeat(8), secretKey: Buffer.alloc(32, 1).toString("base64") };

it("supplies a secret key and allows loopback webhooks, unless the operator has set them", () => {
  const defaults = { WEIR_SECRET_KEYS: KEYS.secretKey, WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8,::1/128" };
  expect(readEnvironment({}, KEYS).variables).toMatchObject(defaults);
  const other = Buffer.alloc(32, 2).toString("base64");
  const own = { WEIR_SECRET_KEYS: other, WEIR_WEBHOOK_ALLOWED_NETWORKS: "" };
  expect(readEnvironment(own, KEYS).variables).toMatchObject(own);
  const inherited = { WEIR_SECRET_KEYS: other, WEIR_DEV_STARTED: other };
  expect(readEnvironment(inherited, KEYS).variables).toMatchObject(defaults);
});

it("can be sourced by a shell, has only service and token settings, and is private", () => {
  const folder = mkdtempSync(join(tmpdir(), "weir-env-"));
  const file = join(folder, "env");
  writeFileSync(file, "WEIR_PORT=1", { mode: 0o644 });
  const url = "postgres://weir:it's $HOME@127.0.0.1/weir?a=1&b=2";
  const env = { WEIR_DATABASE_URL: url, WEIR_KAFKA_BROKERS: "localhost:9092", WEIR_JWT_SECRET: "secret" };
  writeEnvFile(file, { ...env, WEIR_PORT: "8080", HOME: "/" }, ["WEIR_DATABASE_URL"]);
  const script = `set -a; . "$0"; exec env`;
  const seen = execFileSync("/bin/sh", ["-c", script, file], {
    env: { PATH: process.env["PATH"] },
    encoding: "utf8",
  });
  const read = Object.fromEntries(
    seen
      .split("\n")
      .filter((line) => line.startsWith("WEIR_"))
      .map((line) => [line.slice(0, line.indexOf("=")), line.slice(line.indexOf("=") + 1)]),
  );
  expect(read).toEqual({ ...env, WEIR_DEV_STARTED: "localhost:9092" });
  expect(readLocalSettings(file)).toEqual(read);
  expect(statSync(file).mode & 0o777).toBe(0o600);
  // A later start in that shell must not mistake the launcher's services for external ones.
  const externalOf = (more: NodeJS.ProcessEnv): readonly string[] =>
    readEnvironment({ ...read, ...more }, KEYS).external.map(({ setting }) => setting);
  expect(externalOf({})).toEqual(["WEIR_DATABASE_URL"]);
  expect(externalOf({ WEIR_KAFKA_BROKERS: "elsewhere:9092" })).toContain("WEIR_KAFKA_BROKERS");
  rmSync(folder, { recursive: true });
});
