/** @module-tag kafka */
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it } from "vitest";

import { startKafkaInDocker } from "../../dev/broker/docker.ts";
import { cacheFolder, fetchKafkaJars } from "../../dev/broker/jars.ts";
import { startKafka } from "../../dev/broker/kafka.ts";
import { freePort } from "../../dev/process/ports.ts";
import { kafkaBrokers } from "../support/event-log.ts";

it(
  "keeps its data and its log in a folder of any name, whatever the locale",
  { timeout: 120_000 },
  async () => {
    const folder = mkdtempSync(join(tmpdir(), "weir-kafka-"));
    const { LC_ALL } = process.env;
    process.env["LC_ALL"] = "C";
    try {
      const [dataDir, logDir] = [join(folder, "dü x", "kafka"), join(folder, "dü x", "lög")];
      const broker = await startKafka({
        jars: await fetchKafkaJars(cacheFolder(), { say: () => {} }),
        dataDir,
        logDir,
        port: await freePort(),
        controllerPort: await freePort(),
      });
      await broker.stop();
      expect(readdirSync(folder)).toEqual(["dü x"]);
      expect(existsSync(join(dataDir, "log", "meta.properties"))).toBe(true);
      expect(readFileSync(join(logDir, "kafka.log"), "utf8")).toContain("Kafka Server started");
    } finally {
      if (LC_ALL === undefined) delete process.env["LC_ALL"];
      else process.env["LC_ALL"] = LC_ALL;
      rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
    }
  },
);

it("does not reformat a folder that contains topics", async () => {
  const folder = mkdtempSync(join(tmpdir(), "weir-kafka-"));
  const topic = join(folder, "log", "weir.events.v1-0");
  mkdirSync(topic, { recursive: true });
  const [port, controllerPort] = [await freePort(), await freePort()];
  await expect(
    startKafka({ jars: "/nowhere", dataDir: folder, logDir: folder, port, controllerPort }),
  ).rejects.toThrow(
    `${join(folder, "log")} contains topics but no meta.properties. Move the folder away to start over.`,
  );
  expect(existsSync(topic)).toBe(true);
  rmSync(folder, { recursive: true });
});

it("removes its container when it is killed", async () => {
  const folder = mkdtempSync(join(tmpdir(), "weir-docker-"));
  const { PATH } = process.env;
  // Records the docker commands. Like the real client, `run` ends only on a signal.
  const commandLog = join(folder, "asked");
  const docker = `#!/bin/sh\necho "$1 $2 $3" >> '${commandLog}'\n[ "$1" != run ] || exec sleep 60\n`;
  writeFileSync(join(folder, "docker"), docker, { mode: 0o755 });
  process.env["PATH"] = `${folder}:${PATH}`;
  try {
    const broker = await startKafkaInDocker({
      dataDir: join(folder, "kafka-docker"),
      logDir: folder,
      // The shared broker responds to the readiness probe.
      port: Number(kafkaBrokers().split(":")[1]),
      controllerPort: 1,
    });
    const commands = (): string[] => readFileSync(commandLog, "utf8").trimEnd().split("\n");
    const removed = expect.stringMatching(/^rm --force weir-kafka-/) as string;
    const started = expect.stringMatching(/^run --rm --name=weir-kafka-/) as string;
    await expect.poll(commands).toEqual([removed, started]);
    broker.kill();
    await broker.exited;
    expect(commands()).toEqual([removed, started, removed]);
  } finally {
    process.env["PATH"] = PATH;
    rmSync(folder, { recursive: true });
  }
});
