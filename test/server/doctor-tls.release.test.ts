/** @module-tag kafka */
import { once } from "node:events";
import { chownSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import { type AddressInfo } from "node:net";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";

import { loadConfig } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";

import { postgresOwner } from "../../dev/database/owner.ts";
import { prepare } from "../../workers/prepare.ts";
import { startCommand } from "../support/cli/command.ts";
import { openBroker } from "../support/kafka/broker.ts";
import { createCertificate } from "../support/certificate.ts";
import { kafkaBrokers } from "../support/event-log.ts";
import { createServiceFolder, startLocalPostgres } from "../support/local-services.ts";

const stack = new AsyncDisposableStack();
let folder: string;
let authority: string;
let databaseUrl: string;
let issuerUrl: string;

beforeAll(async () => {
  ({ folder } = stack.adopt(createServiceFolder("weir-doctor-tls-"), ({ remove }) => remove()));
  const { certificate: cert, key } = createCertificate();
  const keyFile = join(folder, "key.pem");
  authority = join(folder, "certificate.pem");
  writeFileSync(authority, cert, { mode: 0o600 });
  writeFileSync(keyFile, key, { mode: 0o600 });
  const owner = postgresOwner();
  if (owner !== undefined) for (const file of [authority, keyFile]) chownSync(file, owner.uid, owner.gid);
  const postgres = await startLocalPostgres(folder, {
    ssl: "on",
    ssl_cert_file: authority,
    ssl_key_file: keyFile,
  });
  stack.defer(postgres.stop);
  databaseUrl = postgres.urlOf("postgres");
  const issuer = stack.use(createServer({ cert, key }, (_, response) => response.writeHead(404).end()));
  await once(issuer.listen(0, "127.0.0.1"), "listening");
  issuerUrl = `https://127.0.0.1:${(issuer.address() as AddressInfo).port}`;
}, 180_000);
afterAll(() => stack.disposeAsync());

/** The findings by check, with every service behind the private certificate authority. */
async function runDoctor(query: string, more: Readonly<Record<string, string>> = {}) {
  const env = {
    WEIR_DATABASE_URL: `${databaseUrl}?${query}`,
    WEIR_OUTBOXES: `shop=${databaseUrl}?${query}`,
    WEIR_JWT_ALGORITHM: "RS256",
    WEIR_JWT_ISSUER: issuerUrl,
    WEIR_JWT_AUDIENCE: "weir",
    WEIR_KAFKA_BROKERS: kafkaBrokers(),
    WEIR_KAFKA_SASL_MECHANISM: "oauthbearer",
    WEIR_KAFKA_OAUTH_TOKEN_URL: issuerUrl,
    WEIR_KAFKA_OAUTH_CLIENT_ID: "weir",
    WEIR_KAFKA_OAUTH_CLIENT_SECRET: "secret",
    ...more,
  };
  const { stdout } = await startCommand(["doctor", "--json"], { cwd: folder, env }).ended;
  const { findings } = JSON.parse(stdout) as { findings: Finding[] };
  return Object.fromEntries(findings.map((finding) => [finding.check, finding]));
}

const problem = (remedy: RegExp) => ({ status: "problem", remedy: expect.stringMatching(remedy) });

test.each(["verify-full", "require"])(
  "says how to trust a private certificate authority, with sslmode=%s",
  async (mode) => {
    expect(await runDoctor(`sslmode=${mode}`)).toMatchObject({
      "PostgreSQL connection": problem(/&sslrootcert=FILE.*WEIR_DATABASE_URL.*NODE_EXTRA_CA_CERTS/),
      "Outbox shop": problem(/&sslrootcert=FILE.*WEIR_OUTBOXES.*NODE_EXTRA_CA_CERTS/),
      "Token keys": problem(/^Set NODE_EXTRA_CA_CERTS/),
      "Kafka connection": problem(/^Set NODE_EXTRA_CA_CERTS/),
    });
  },
);

test("connects after either remedy", async () => {
  const connected = { "PostgreSQL connection": { status: "ok" } };
  expect(await runDoctor(`sslmode=verify-full&sslrootcert=${authority}`)).toMatchObject(connected);
  expect(await runDoctor("sslmode=verify-full", { NODE_EXTRA_CA_CERTS: authority })).toMatchObject({
    ...connected,
    "Token keys": { message: expect.stringContaining("returned 404") },
  });
});

test("migrating gives the same remedy", async () => {
  await using broker = await openBroker();
  const topics = { ...loadConfig(["topics"], {}).topics, management: "verify" as const };
  const options = { eventLog: await broker.openLog({ topics }), waitMs: 0, log: broker.log };
  const [error] = await prepare({ ...options, databaseUrl: `${databaseUrl}?sslmode=verify-full` });
  expect(error).toMatch(/^Cannot connect to PostgreSQL: .*&sslrootcert=FILE/);
});
