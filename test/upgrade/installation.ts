import { randomBytes, randomUUID } from "node:crypto";

import { createEmptyDatabase } from "../support/database.ts";
import { kafkaBrokers } from "../support/event-log.ts";
import { deleteTopics } from "../support/topic.ts";
import { checkOutReleased, type Released, RELEASES } from "./released.ts";

/** A database and topics that a released version has set up. */
export interface Installation extends AsyncDisposable {
  readonly released: Released;
  readonly databaseUrl: string;
  /** The settings that all its processes share, whatever their version. */
  readonly env: Readonly<Record<"WEIR_TOPIC_EVENTS" | "WEIR_PERSIST_GROUP", string>>;
}

/** Runs a release's `weir migrate` on an empty database and new topics. It starts no process. */
export async function install(
  version: keyof typeof RELEASES,
  settings: Readonly<Record<string, string>> = {},
): Promise<Installation> {
  await using stack = new AsyncDisposableStack();
  const released = stack.use(await checkOutReleased(RELEASES[version]));
  const { url: databaseUrl } = stack.use(await createEmptyDatabase());
  const suite = randomUUID().slice(0, 8);
  const env = {
    WEIR_DATABASE_URL: databaseUrl,
    WEIR_KAFKA_BROKERS: kafkaBrokers(),
    WEIR_TOPIC_EVENTS: `test.events.${suite}`,
    WEIR_TOPIC_EVENTS_PARTITIONS: "3",
    WEIR_TOPIC_DEAD_LETTERS: `test.dlq.${suite}`,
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
  stack.defer(() =>
    deleteTopics(env.WEIR_KAFKA_BROKERS, [env.WEIR_TOPIC_EVENTS, env.WEIR_TOPIC_DEAD_LETTERS]),
  );
  await released.run("workers/setup.ts", [], env);
  const owned = stack.move();
  return { released, databaseUrl, env, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}
