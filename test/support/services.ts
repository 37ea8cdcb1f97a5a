import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { constants } from "node:os";
import { dirname, join, relative } from "node:path";
import { type TestProject } from "vitest/node";

import { identify, isAlive, type ProcessIdentity } from "../../dev/process/identity.ts";
import { bundleProcesses } from "./bundle.ts";
import { createTestDatabase, runOnce, type TestDatabase } from "./database.ts";
import { hasKafkaTag, whyNoKafka } from "./kafka.ts";
import {
  createServiceFolder,
  startLocalKafka,
  startLocalOpenSearch,
  startLocalPostgres,
  TEST_POSTGRES_SETTINGS,
} from "./local-services.ts";
import { REPEAT_ON_KAFKA, tierOf } from "./tiers.ts";

declare module "vitest" {
  interface ProvidedContext {
    /** Tests get these from `kafkaBrokers()`. */
    kafkaBrokers: string;
    /** Whether this is the release tier's repeat of a file with the tag "both-logs". */
    isRepeatOnKafka: boolean;
    /** The superuser URL of the `postgres` database on the run's PostgreSQL 18. */
    databaseUrl: string;
    /** The name of a migrated template database on that server. Nothing may connect to it. */
    migratedDatabase: string;
  }
}

/** The prefix of a run's folder, and the file in it that identifies the owning process. */
const PREFIX = "weir-test-";
const OWNER = "owner.json";

interface Service {
  readonly address: string;
  stop(): Promise<void>;
}

/**
 * Starts the services that the selected files need, once per run, and provides their addresses: PostgreSQL unless all are unit
 * tests, Kafka for a file with that tag, and OpenSearch for one with "opensearch" in its path. `WEIR_TEST_KAFKA_BROKERS`,
 * `WEIR_TEST_DATABASE_URL` and `WEIR_TEST_OPENSEARCH_URL` select existing servers, and `WEIR_TEST_SERVICES=containers`
 * uses containers instead of local processes. Suites are isolated by unique topic and database names.
 *
 * Meanwhile it bundles the programs that tests start, and sets `WEIR_TEST_BUNDLE` to their folder.
 */
export default async function setup({
  vitest,
  config,
  provide,
}: TestProject): Promise<(() => Promise<void>) | undefined> {
  const files = vitest.state
    .getPaths()
    .map((path) => relative(config.root, path))
    .filter((file) => tierOf(file) !== "unit");
  if (files.length === 0) return undefined;
  const isRepeated = vitest.projects.some(({ name }) => name === REPEAT_ON_KAFKA);
  const onKafka = files.filter(hasKafkaTag);
  const noKafka = whyNoKafka();
  if (noKafka !== undefined && (isRepeated || onKafka.some((file) => tierOf(file) !== "integration")))
    throw new Error(`These tests need Kafka. ${noKafka}`);
  const hasKafka = noKafka === undefined && (isRepeated || onKafka.length > 0);
  // vitest does not handle SIGHUP, so the exit handlers would not run.
  const hangUp = (): void => process.exit(128 + constants.signals.SIGHUP);
  process.once("SIGHUP", hangUp);
  const folder = createRunFolder();
  const removeFolder = (): void => rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  process.once("exit", removeFolder);
  // Suites' temporary files are removed with the run's folder.
  const { TMPDIR } = process.env;
  process.env["TMPDIR"] = folder;

  const useContainers = process.env["WEIR_TEST_SERVICES"] === "containers";
  const starting = [
    hasKafka ? startKafka(folder, useContainers) : Promise.resolve(undefined),
    provided("WEIR_TEST_DATABASE_URL") ??
      (useContainers ? (await import("./containers.ts")).startPostgresContainer() : localPostgres(folder)),
    files.some((file) => file.includes("opensearch")) ? localOpenSearch(folder) : Promise.resolve(undefined),
    bundle(join(folder, "bundle")),
  ] as const;
  let migrated: TestDatabase | undefined;
  const stop = async (): Promise<void> => {
    // If PostgreSQL is gone there is nothing to drop, but Kafka must still be stopped.
    await Promise.allSettled([migrated?.[Symbol.asyncDispose]()]);
    for (const outcome of await Promise.allSettled(starting))
      if (outcome.status === "fulfilled") await outcome.value?.stop();
    process.off("exit", removeFolder);
    process.off("SIGHUP", hangUp);
    removeFolder();
    if (TMPDIR === undefined) delete process.env["TMPDIR"];
    else process.env["TMPDIR"] = TMPDIR;
  };
  try {
    const [kafka, database] = await Promise.all(starting);
    if (kafka !== undefined) provide("kafkaBrokers", kafka.address);
    migrated = await createTestDatabase(database.address);
    provide("databaseUrl", database.address);
    provide("migratedDatabase", new URL(migrated.url).pathname.slice(1));
  } catch (error) {
    await stop();
    throw error;
  }
  // With --watch, a syntax error must fail the tests, but not end vitest.
  vitest.onTestsRerun(() => bundle(join(folder, "bundle")).catch((error) => vitest.logger.error(error)));
  return stop;
}

function provided(variable: string): Promise<Service> | undefined {
  const address = process.env[variable];
  return address === undefined ? undefined : Promise.resolve({ address, stop: async () => {} });
}

async function startKafka(folder: string, useContainers: boolean): Promise<Service> {
  return (
    provided("WEIR_TEST_KAFKA_BROKERS") ??
    (useContainers ? (await import("./containers.ts")).startKafkaContainer() : startLocalKafka(folder))
  );
}

async function localPostgres(folder: string): Promise<Service> {
  const { urlOf, stop } = await startLocalPostgres(folder, TEST_POSTGRES_SETTINGS);
  const address = urlOf("postgres");
  // A run opens thousands of connections, and by default each would hash the password 4,096 times.
  await runOnce(
    address,
    `set scram_iterations = 1; alter role current_user password '${new URL(address).password}'`,
  );
  return { address, stop };
}

async function bundle(folder: string): Promise<undefined> {
  rmSync(folder, { recursive: true, force: true });
  await bundleProcesses(folder);
  process.env["WEIR_TEST_BUNDLE"] = folder;
}

async function localOpenSearch(folder: string): Promise<Pick<Service, "stop"> | undefined> {
  if (process.env["WEIR_TEST_OPENSEARCH_URL"] !== undefined) return undefined;
  const cluster = await startLocalOpenSearch(folder);
  process.env["WEIR_TEST_OPENSEARCH_URL"] = cluster.nodes[0]!.url;
  return cluster;
}

/** Creates the run's folder, which PostgreSQL's user can access. */
function createRunFolder(): string {
  const { folder } = createServiceFolder(PREFIX);
  writeFileSync(join(folder, OWNER), JSON.stringify(identify(process.pid)));
  removeAbandoned(dirname(folder));
  return folder;
}

/** Removes the folders of killed runs. Their processes have already been stopped. */
function removeAbandoned(parent: string): void {
  for (const name of readdirSync(parent).filter((each) => each.startsWith(PREFIX))) {
    const folder = join(parent, name);
    try {
      const owner = JSON.parse(readFileSync(join(folder, OWNER), "utf8")) as ProcessIdentity;
      if (!isAlive(owner)) rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
    } catch {
      // The folder belongs to another user, or is still being created.
    }
  }
}
