import { execFile } from "node:child_process";
import { randomBytes, randomUUID } from "node:crypto";
import { join } from "node:path";

import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { type Finding } from "#runtime/finding.ts";

import { createEmptyDatabase } from "../support/database.ts";
import { defaultEventLog, kafkaBrokers } from "../support/event-log.ts";
import { deleteTopics } from "../support/topic.ts";
import {
  checkOutReleased,
  CURRENT,
  type Release,
  type Released,
  RELEASES,
} from "../support/programs/released.ts";

/** A database and topics that a released version has set up. */
export interface Installation extends AsyncDisposable {
  readonly released: Released;
  readonly databaseUrl: string;
  /** Empty if the event log is in PostgreSQL. */
  readonly brokers: string;
  /** The events topic. */
  readonly topic: string;
  /** The settings that all its processes share, whatever their version. */
  readonly env: Readonly<Record<"WEIR_PERSIST_GROUP", string>>;
  /** Runs the release's `weir migrate` again. */
  readonly migrate: () => Promise<string>;
}

/** Runs a release's `weir migrate` on an empty database, with the calling file's event log. Releases before 0.4.0 need Kafka. */
export async function install(
  version: Release,
  settings: Readonly<Record<string, string>> = {},
): Promise<Installation> {
  await using stack = new AsyncDisposableStack();
  const released = stack.use(await checkOutReleased(RELEASES[version]));
  const { url: databaseUrl } = stack.use(await createEmptyDatabase());
  const suite = randomUUID().slice(0, 8);
  const hasKafka = defaultEventLog() === "kafka";
  const brokers = hasKafka ? kafkaBrokers() : "";
  const topics = { WEIR_TOPIC_EVENTS: `test.events.${suite}`, WEIR_TOPIC_DEAD_LETTERS: `test.dlq.${suite}` };
  const env = {
    WEIR_DATABASE_URL: databaseUrl,
    WEIR_KAFKA_BROKERS: brokers,
    ...(hasKafka && topics),
    WEIR_TOPIC_EVENTS_PARTITIONS: "3",
    WEIR_TOPIC_DEAD_LETTERS_PARTITIONS: "1",
    WEIR_TOPIC_DELIVERY_RESULTS: "off",
    WEIR_TOPIC_DELIVERY_DEAD_LETTERS: "off",
    WEIR_TOPIC_DELIVERY_STATE: "off",
    WEIR_PERSIST_GROUP: `test.persist.${suite}`,
    WEIR_JWT_SECRET: randomBytes(32).toString("hex"),
    WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
    WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
    ...settings,
  };
  if (hasKafka) stack.defer(() => deleteTopics(brokers, Object.values(topics)));
  // The release's server and workers share most of its modules, and find them compiled in this cache.
  const NODE_COMPILE_CACHE = process.env["NODE_COMPILE_CACHE"] ?? "";
  const migrate = () => released.run("workers/setup.ts", [], { ...env, NODE_COMPILE_CACHE });
  await migrate();
  const owned = stack.move();
  const topic = hasKafka ? topics.WEIR_TOPIC_EVENTS : POSTGRES_TOPICS.events;
  return {
    released,
    databaseUrl,
    brokers,
    topic,
    env,
    migrate,
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

/** Returns the findings of this checkout's `weir doctor`, whatever its exit code. */
export async function runDoctor({ env }: Installation): Promise<readonly Finding[]> {
  const output = Promise.withResolvers<string>();
  const args = [join(CURRENT, "cli/weir.mjs"), "doctor", "--json"];
  execFile(process.execPath, args, { env }, (_error, stdout) => output.resolve(stdout));
  return (JSON.parse(await output.promise) as { findings: Finding[] }).findings;
}
