import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { type Child, startChild, untilReady } from "../../process/child.ts";
import { fetchWithMaven } from "../../process/maven.ts";
import { freePort } from "../../process/ports.ts";
import { runTool } from "../../process/tool.ts";
import { cacheFolder, KAFKA } from "../jars.ts";
import { servesMetadata } from "../probe.ts";
import { propertiesFile } from "../properties.ts";

/** A release of Apache Kafka, and how to run it. */
export interface OlderKafkaOptions {
  /** Its version on Maven Central, such as "3.9.1". */
  readonly version: string;
  /** What keeps the cluster's metadata. */
  readonly mode: "ZooKeeper" | "KRaft";
  /** Broker settings that override Kafka's defaults. */
  readonly settings?: Readonly<Record<string, string>>;
}

/** A running broker. Disposing stops it and deletes its data. */
export interface OlderKafka extends AsyncDisposable {
  /** Where clients connect, as `host:port`. */
  readonly address: string;
  /** Copies its data as a disk snapshot would, and returns a function that kills it and restarts it from that copy. */
  copyDisk(): Promise<() => Promise<void>>;
}

const HOST = "127.0.0.1";
const READY_TIMEOUT_MS = 120_000;
/** How often ZooKeeper expires sessions. */
const TICK_MS = 3_000;

/** What Kafka's sample configuration sets for a single broker. Every other setting keeps Kafka's default. */
const SINGLE_BROKER = {
  "offsets.topic.replication.factor": "1",
  "transaction.state.log.replication.factor": "1",
  "transaction.state.log.min.isr": "1",
  "group.initial.rebalance.delay.ms": "0",
};

/** Starts a throwaway broker of an older release, and downloads the release the first time. */
export async function startOlderKafka({ version, mode, settings }: OlderKafkaOptions): Promise<OlderKafka> {
  await using stack = new AsyncDisposableStack();
  const jars = await fetchJars(version);
  const jvm = ["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", join(jars, "*")];
  const folder = mkdtempSync(join(tmpdir(), "weir-older-kafka-"));
  stack.defer(() => rmSync(folder, { recursive: true, force: true }));

  const children: Child[] = [];
  stack.defer(async () => {
    for (const child of children.toReversed()) await child.stop();
  });

  function writeConfig(name: string, properties: Readonly<Record<string, string>>): string {
    const file = join(folder, `${name}.properties`);
    writeFileSync(file, propertiesFile(properties));
    return file;
  }

  async function start(name: string, ...args: string[]): ReturnType<typeof startChild> {
    const logFile = join(folder, `${name}.log`);
    // The data is deleted anyway, so a clean shutdown is not worth waiting for.
    const child = await startChild({ name, command: "java", args: [...jvm, ...args], logFile, graceMs: 0 });
    children.push(child);
    return child;
  }

  const [port, metadataPort] = [await freePort(), await freePort()];
  const address = `${HOST}:${port}`;
  const logDir = join(folder, "log");
  const config = writeConfig("server", {
    "advertised.listeners": `PLAINTEXT://${address}`,
    "log.dirs": logDir,
    ...SINGLE_BROKER,
    ...(mode === "KRaft" ? kraftProperties : zooKeeperProperties)(address, `${HOST}:${metadataPort}`),
    ...settings,
  });
  if (mode === "KRaft") {
    const format = ["format", `--cluster-id=${randomBytes(16).toString("base64url")}`, "-c", config];
    await runTool("java", [...jvm, "kafka.tools.StorageTool", ...format], {
      failure: "Kafka's data folder could not be formatted",
    });
  } else {
    const zooKeeperConfig = writeConfig("zookeeper", {
      dataDir: join(folder, "zookeeper"),
      clientPortAddress: HOST,
      clientPort: String(metadataPort),
      "admin.enableServer": "false",
    });
    const main = "org.apache.zookeeper.server.ZooKeeperServerMain";
    await start("ZooKeeper", "-Dzookeeper.jmx.log4j.disable=true", main, zooKeeperConfig);
  }

  async function startBroker(): ReturnType<typeof startChild> {
    const child = await start("Kafka", "kafka.Kafka", config);
    return untilReady(child, () => servesMetadata(port), { timeoutMs: READY_TIMEOUT_MS });
  }

  let broker = await startBroker();
  const owned = stack.move();
  return {
    address,
    async copyDisk() {
      const snapshot = join(mkdtempSync(join(folder, "copy-")), "log");
      process.kill(broker.pid, "SIGSTOP");
      await copy(logDir, snapshot).finally(() => process.kill(broker.pid, "SIGCONT"));
      return async () => {
        broker.kill();
        await broker.exited;
        rmSync(logDir, { recursive: true });
        await copy(snapshot, logDir);
        // A broker exits if ZooKeeper still has the session of the killed one.
        if (mode === "ZooKeeper")
          await sleep(Number(settings?.["zookeeper.session.timeout.ms"] ?? 18_000) + TICK_MS);
        broker = await startBroker();
      };
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

/** Unlike Node.js, cp keeps Kafka's index files sparse. */
async function copy(from: string, to: string): Promise<void> {
  await runTool("cp", ["-a", from, to], { failure: "The disk could not be copied" });
}

function kraftProperties(address: string, controller: string): Record<string, string> {
  return {
    "process.roles": "broker,controller",
    "node.id": "1",
    listeners: `PLAINTEXT://${address},CONTROLLER://${controller}`,
    "controller.listener.names": "CONTROLLER",
    "controller.quorum.voters": `1@${controller}`,
  };
}

function zooKeeperProperties(address: string, zooKeeper: string): Record<string, string> {
  return {
    "broker.id": "1",
    listeners: `PLAINTEXT://${address}`,
    "zookeeper.connect": zooKeeper,
    // The broker starts at the same time as ZooKeeper, and waits for it.
    "zookeeper.connection.timeout.ms": String(READY_TIMEOUT_MS),
  };
}

function fetchJars(version: string): Promise<string> {
  const download = {
    ...KAFKA,
    prefix: `kafka-${version}`,
    title: `Apache Kafka ${version}`,
    pom: join(import.meta.dirname, "pom.xml"),
    goal: (folder: string) => [`-Dkafka.version=${version}`, ...KAFKA.goal(folder)],
  };
  return fetchWithMaven(cacheFolder(), download, { say: (line) => process.stderr.write(`${line}\n`) });
}
