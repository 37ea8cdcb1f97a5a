/** @module-tag kafka */
import { spawn } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { parseEnv } from "node:util";
import { afterAll, expect, onTestFinished, test } from "vitest";

import { startCommand } from "../cli/command.ts";
import { uniqueName } from "../event-log/harness.ts";
import { kafkaBrokers } from "../support/event-log.ts";
import { createServiceFolder } from "../support/local-services.ts";
import { RELAXED_LIMITS } from "../support/relaxed-limits.ts";
import { deleteTopics } from "../support/topic.ts";
import { environment, startedProcesses, startLauncher } from "./launcher.ts";

const START_MS = 120_000;
const root = join(import.meta.dirname, "../..");
const { folder, remove } = createServiceFolder("weir-no-kafka-");
afterAll(remove);

async function start(data: string, settings: Readonly<Record<string, string>>, ...args: readonly string[]) {
  const launcher = startLauncher(data, { ...RELAXED_LIMITS, WEIR_PORT: "0", ...settings }, args);
  const stop = async (): Promise<unknown> => (launcher.kill("SIGTERM"), (await launcher.ended).code);
  onTestFinished(async () => void (await stop()));
  const output = await launcher.running;
  const { WEIR_URL } = parseEnv(readFileSync(join(data, "env"), "utf8"));
  const env = { WEIR_URL: WEIR_URL!, WEIR_TOKEN: /#token=(\S+)/.exec(output)![1]! };
  const weir = async (...words: readonly string[]): Promise<string> => {
    const { stdout, stderr } = await startCommand(words, { cwd: folder, env }).ended;
    return stdout + stderr;
  };
  return { output, weir, stop };
}

/** A PATH on which both programs fail. Under root, the launcher needs the system's other programs to change users. */
function withoutJavaOrDocker(): string {
  for (const name of ["java", "docker"])
    writeFileSync(join(folder, name), "#!/bin/sh\nexit 127\n", { mode: 0o755 });
  return `${folder}${delimiter}${process.env["PATH"]}`;
}

const publish = (id: string) => ["publish", "--source=/first", "--type=hello", `--id=${id}`, "--wait"];

test(
  "without Java or Docker, it starts on PostgreSQL, and the demo and the shop work",
  { timeout: START_MS },
  async () => {
    const data = join(folder, "demo");
    const { output, weir, stop } = await start(data, { PATH: withoutJavaOrDocker() }, "--demo");
    expect(
      output
        .split("\n")
        .filter((line) => /kafka/i.test(line.replaceAll(folder, "")) && !line.includes("eyJ")),
    ).toEqual([
      expect.stringMatching(/the event log is in PostgreSQL, because Java is not installed, and Docker/),
    ]);
    expect([...startedProcesses(data).keys()]).not.toContain("Kafka");

    const shop = spawn(process.execPath, ["--import", "./examples/local.ts", "examples/shop/main.ts"], {
      cwd: root,
      env: { ...environment(), WEIR_DEV_DATA_DIR: data, PORT: "0" },
    });
    onTestFinished(() => void shop.kill("SIGKILL"));
    let printed = "";
    for (const stream of [shop.stdout, shop.stderr]) stream.on("data", (chunk) => (printed += chunk));
    for (const line of [/^webhook .* signature verified$/m, /^job .* shipped$/m])
      await expect.poll(() => printed).toMatch(line);
    shop.kill("SIGKILL");

    await expect
      .poll(() => weir("status"))
      .toMatch(/^event log +ok +available, in PostgreSQL.*^dead letters +problem +3 /ms);
    await expect.poll(() => weir("sources")).toMatch(/^demo-payments +stripe +3 +1 /m);
    expect(await stop()).toBe(0);
  },
);

test("a folder keeps the log of --no-kafka, until --move-log", { timeout: 2 * START_MS }, async () => {
  const data = join(folder, "moved");
  const own = { WEIR_PERSIST_GROUP: uniqueName("group") };
  const first = await start(data, own, "--no-kafka");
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
  await expect(start(data, kafka)).rejects.toThrow("add --move-log");

  const { output, weir, stop } = await start(data, kafka, "--move-log");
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
