import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";

import { type Child, startChild, untilReady } from "../../../dev/process/child.ts";
import { cacheFolder, fetchKafkaJars } from "../../../dev/broker/jars.ts";
import { servesMetadata } from "../../../dev/broker/probe.ts";
import { brokerProperties } from "../../../dev/broker/properties.ts";
import { freePort } from "../../../dev/process/ports.ts";
import { runTool } from "../../../dev/process/tool.ts";
import { type Proxy, startProxy } from "./proxy.ts";

/** A broker dedicated to one suite, which clients reach through a fault-injecting proxy. */
export interface OwnBroker extends AsyncDisposable {
  /** Where clients connect, `host:port`: the proxy. */
  readonly address: string;
  readonly proxy: Proxy;
  /** Kills the broker and resolves when it has exited. */
  kill(): Promise<void>;
  /** Restarts it with the same data. */
  start(): Promise<void>;
  /** Copies its data as a disk snapshot would, and returns a function that kills it and restarts it from that copy. */
  copyDisk(): Promise<() => Promise<void>>;
  /** The id of its latest process. */
  readonly pid: number;
  /** The broker's own port, bypassing the proxy. */
  readonly port: number;
  /** The port of its controller. */
  readonly controllerPort: number;
}

/** Changes to the default broker. */
export interface OwnBrokerOptions {
  /** Returns properties that extend or override the defaults. */
  readonly properties?: (plain: Readonly<Record<string, string>>) => Readonly<Record<string, string>>;
  /** Extra arguments for formatting its storage. */
  readonly format?: readonly string[];
  /** A folder of plugin classes. */
  readonly classes?: string;
}

/** Starts a broker. */
export async function startOwnBroker(options: OwnBrokerOptions = {}): Promise<OwnBroker> {
  const node = await prepareNode(await freePort(), await freePort(), options);
  await node.start();
  return node;
}

/** Starts a broker that joins the cluster of a single broker and is not a controller. */
export function startAddedBroker({ controllerPort }: OwnBroker, id: number): Promise<OwnBroker> {
  return startOwnBroker({
    properties: (plain) => ({
      "process.roles": "broker",
      "node.id": String(id),
      "controller.quorum.voters": `1@127.0.0.1:${controllerPort}`,
      listeners: plain["listeners"]!.replace(/,CONTROLLER:.*/, ""),
    }),
  });
}

/**
 * Starts three brokers, each behind its own proxy. Inter-broker traffic bypasses the proxies. Topics default to three
 * replicas with min.insync.replicas=2. `settings` override the brokers' properties.
 */
export async function startOwnCluster(
  settings: Readonly<Record<string, string>> = {},
): Promise<readonly OwnBroker[] & AsyncDisposable> {
  const ids = [1, 2, 3];
  const ports = await Promise.all(
    ids.map(async () => ({
      client: await freePort(),
      controller: await freePort(),
      inner: await freePort(),
    })),
  );
  const voters = ports.map(({ controller }, index) => `${ids[index]}@127.0.0.1:${controller}`).join(",");
  const nodes: OwnBroker[] = [];
  for (const [index, { client, controller, inner }] of ports.entries()) {
    const properties: OwnBrokerOptions["properties"] = (plain) => ({
      "node.id": String(ids[index]),
      "controller.quorum.voters": voters,
      listeners: `${plain["listeners"]},INNER://127.0.0.1:${inner}`,
      "advertised.listeners": `${plain["advertised.listeners"]},INNER://127.0.0.1:${inner}`,
      "listener.security.protocol.map": `${plain["listener.security.protocol.map"]},INNER:PLAINTEXT`,
      "inter.broker.listener.name": "INNER",
      "default.replication.factor": "3",
      "min.insync.replicas": "2",
      "offsets.topic.replication.factor": "3",
      // A killed leader returns as a follower, so leadership never moves unexpectedly during a test.
      "auto.leader.rebalance.enable": "false",
      ...settings,
    });
    nodes.push(await prepareNode(client, controller, { properties }));
  }
  await Promise.all(nodes.map((node) => node.start()));
  return Object.assign(nodes, {
    async [Symbol.asyncDispose]() {
      await Promise.all(nodes.map((node) => node[Symbol.asyncDispose]()));
    },
  });
}

/** Configures and formats a broker without starting it. */
async function prepareNode(
  port: number,
  controllerPort: number,
  { properties, format = [], classes }: OwnBrokerOptions,
): Promise<OwnBroker> {
  const jars = await fetchKafkaJars(cacheFolder(), { say: (line) => process.stderr.write(`${line}\n`) });
  const folder = mkdtempSync(join(tmpdir(), "weir-broker-"));
  const proxy = await startProxy(port);
  const config = join(folder, "server.properties");
  const layout = {
    host: "127.0.0.1",
    port,
    advertised: proxy.address,
    controllerPort,
    logDirs: join(folder, "log"),
  };
  const plain = brokerProperties(layout);
  const all = { ...plain, ...properties?.(plain) };
  writeFileSync(
    config,
    Object.entries(all)
      .map(([key, value]) => `${key}=${value}\n`)
      .join(""),
  );
  const classPath = [join(jars, "*"), ...(classes === undefined ? [] : [classes])].join(delimiter);
  // Java ignores the class archive until `startKafka` has written it.
  const archive = `-XX:SharedArchiveFile=${join(jars, "classes.jsa")}`;
  const jvm = ["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", archive, "-cp", classPath];
  await runTool(
    "java",
    [...jvm, "kafka.tools.StorageTool", "format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c", config, ...format],
    { failure: "The log could not be formatted" },
  );
  let child: Child | undefined;
  let isDown = false;
  // Unlike Node.js, cp keeps Kafka's index files sparse.
  const copy = (from: string, to: string) =>
    runTool("cp", ["-a", from, to], { failure: "The disk could not be copied" });
  const broker: OwnBroker = {
    address: proxy.address,
    port,
    controllerPort,
    proxy,
    get pid() {
      return child!.pid;
    },
    async start() {
      child = await startChild({
        name: "Kafka",
        command: "java",
        args: [...jvm, "kafka.Kafka", config],
        logFile: join(folder, "kafka.log"),
      });
      await untilReady(child, () => servesMetadata(port), { timeoutMs: 60_000 });
      if (isDown) await proxy.up();
      isDown = false;
    },
    async kill() {
      isDown = true;
      child?.kill();
      await Promise.all([child?.exited, proxy.down()]);
    },
    async copyDisk() {
      const snapshot = join(mkdtempSync(join(folder, "copy-")), "log");
      process.kill(broker.pid, "SIGSTOP");
      await copy(layout.logDirs, snapshot).finally(() => process.kill(broker.pid, "SIGCONT"));
      return async () => {
        await broker.kill();
        rmSync(layout.logDirs, { recursive: true });
        await copy(snapshot, layout.logDirs);
        await broker.start();
      };
    },
    async [Symbol.asyncDispose]() {
      await child?.stop();
      await proxy[Symbol.asyncDispose]();
      rmSync(folder, { recursive: true, force: true });
    },
  };
  return broker;
}
