import { spawnSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { chmodSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { startChild, untilReady, type Child } from "../process/child.ts";
import { servesMetadata } from "./probe.ts";
import { imageEnvironment, KAFKA_IMAGE } from "./properties.ts";
import { type KafkaOptions } from "./kafka.ts";

/** The first start includes pulling the image (400 MB). */
const READY_TIMEOUT_MS = 600_000;
const IMAGE_DATA = "/var/lib/kafka/data";

/** Like `startKafka`, but runs the `apache/kafka` image. The data is also kept in `dataDir`. */
export async function startKafkaInDocker(options: Omit<KafkaOptions, "jars">): Promise<Child> {
  const { dataDir, port, controllerPort, signal } = options;
  mkdirSync(dataDir, { recursive: true });
  // The image runs as a different user.
  chmodSync(dataDir, 0o777);
  const name = `weir-kafka-${createHash("sha256").update(dataDir).digest("hex").slice(0, 12)}`;
  // A container outlives a docker client that was killed.
  const remove = (): void => void spawnSync("docker", ["rm", "--force", name], { stdio: "ignore" });
  remove();
  const environment = {
    CLUSTER_ID: clusterId(dataDir),
    ...imageEnvironment({
      host: "0.0.0.0",
      port,
      advertised: `127.0.0.1:${port}`,
      controllerPort,
      logDirs: IMAGE_DATA,
    }),
  };
  const child = await startChild({
    name: "Kafka",
    command: "docker",
    args: [
      "run",
      "--rm",
      `--name=${name}`,
      `--publish=127.0.0.1:${port}:${port}`,
      `--volume=${dataDir}:${IMAGE_DATA}`,
      ...Object.entries(environment).map(([key, value]) => `--env=${key}=${value}`),
      KAFKA_IMAGE,
    ],
    logFile: join(options.logDir, "kafka.log"),
    journal: options.journal,
  });
  void child.exited.then((exit) => {
    if (exit.signal === "SIGKILL") remove();
  });
  return untilReady(child, () => servesMetadata(port), { timeoutMs: READY_TIMEOUT_MS, signal });
}

function clusterId(dataDir: string): string {
  const file = `${dataDir}.cluster-id`;
  // The zero byte keeps the id from starting with a dash, which the image's script would parse as an option.
  if (!existsSync(file))
    writeFileSync(file, Buffer.concat([Buffer.of(0), randomBytes(15)]).toString("base64url"));
  return readFileSync(file, "utf8");
}
