/** @module-tag kafka */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { afterAll, expect, onTestFinished, test } from "vitest";

import { startCommand } from "../support/cli/command.ts";
import { uniqueName } from "../support/event-log/harness.ts";
import { kafkaBrokers } from "../support/event-log.ts";
import { createServiceFolder } from "../support/local-services.ts";
import { deleteTopics } from "../support/topic.ts";
import { START_MS, startLocalWeir } from "./local-weir.ts";

const { folder, remove } = createServiceFolder("weir-move-log-");
afterAll(remove);

const publish = (id: string) => ["publish", "--source=/first", "--type=hello", `--id=${id}`, "--wait"];

test("a folder keeps the log of --no-kafka, until --move-log", { timeout: 2 * START_MS }, async () => {
  const data = join(folder, "moved");
  const own = { WEIR_PERSIST_GROUP: uniqueName("group") };
  const first = await startLocalWeir(data, own, "--no-kafka");
  expect(existsSync(join(data, "kafka"))).toBe(false);
  await first.weir(...publish("before"));
  await first.stop();

  const [brokers, events, deadLetters] = [kafkaBrokers(), uniqueName("events"), uniqueName("dlq")];
  onTestFinished(() => deleteTopics(brokers, [events, deadLetters]));
  const kafka = {
    ...own,
    WEIR_KAFKA_BROKERS: brokers,
    WEIR_TOPIC_EVENTS: events,
    WEIR_TOPIC_DEAD_LETTERS: deadLetters,
    WEIR_TOPIC_DELIVERY_RESULTS: "off",
    WEIR_TOPIC_DELIVERY_DEAD_LETTERS: "off",
    WEIR_TOPIC_DELIVERY_STATE: "off",
  };
  await expect(startLocalWeir(data, kafka)).rejects.toThrow("add --move-log");

  const { output, weir, stop } = await startLocalWeir(data, kafka, "--move-log");
  expect(output).toContain("event log moved to Kafka");
  await weir(...publish("after"));
  const found = await weir("search", 'source = "/first"', "--json");
  for (const id of ["before", "after"]) expect(found).toContain(`"${id}"`);
  expect(await stop()).toBe(0);

  const refused = await startCommand(["start", "--no-kafka"], {
    cwd: folder,
    env: { WEIR_DEV_DATA_DIR: data, WEIR_PORT: "0" },
  }).ended;
  expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining("start without --no-kafka") });
});
