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
  /** Shuts it down in an orderly way, so that it first hands over its partitions. */
  stop(): Promise<void>;
  /** Restarts it with the same data. */
  start(): Promise<void>;
  /** Stops its process with SIGSTOP. Its ports still accept connections. Disposing of the result thaws it. */
  freeze(): Disposable;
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
  const ports = [await freePort(), await freePort(), await freePort()];
  const voters = ports.map((port, index) => `${index + 1}@127.0.0.1:${port}`).join(",");
  const nodes: OwnBroker[] = [];
  for (const [index, port] of ports.entries())
    nodes.push(await prepareMember(index + 1, port, { "controller.quorum.voters": voters, ...settings }));
  await Promise.all(nodes.map((node) => node.start()));
  return Object.assign(nodes, {
    async [Symbol.asyncDispose]() {
      await Promise.all(nodes.map((node) => node[Symbol.asyncDispose]()));
    },
  });
}

/** Three brokers and a controller that is a process of its own. */
export interface ControlledCluster extends AsyncDisposable {
  /** The brokers. Broker id N is at index N - 1. */
  readonly nodes: readonly OwnBroker[];
  readonly controller: Pick<OwnBroker, "freeze">;
  /**
   * Cuts a broker off from the controller until the result is disposed of. The controller moves the broker's partitions, but
   * the broker goes on answering clients as their leader.
   */
  cutOff(broker: OwnBroker): Disposable;
}

const CONTROLLER_ID = 100;

/** Like {@link startOwnCluster}, but a fault of a broker never hits the controller, and the reverse. */
export async function startControlledCluster(
  settings: Readonly<Record<string, string>> = {},
): Promise<ControlledCluster> {
  await using stack = new AsyncDisposableStack();
  // Brokers use the address that the controller advertises, so each needs its own listener to have its own proxy.
  const links: { name: string; port: number; proxy: Proxy }[] = [];
  for (const name of ["CONTROLLER", "SECOND", "THIRD"]) {
    const port = await freePort();
    links.push({ name, port, proxy: stack.use(await startProxy(port)) });
  }
  const protocols = ["PLAINTEXT", "INNER", ...links.map(({ name }) => name)].map(
    (name) => `${name}:PLAINTEXT`,
  );
  const shared = { "listener.security.protocol.map": protocols.join(), ...settings };
  const [controller, ...nodes] = await Promise.all([
    prepareNode(links[0]!.port, links[0]!.port, {
      properties: () => ({
        ...REPLICATED,
        "process.roles": "controller",
        "node.id": String(CONTROLLER_ID),
        "controller.quorum.voters": `${CONTROLLER_ID}@127.0.0.1:${links[0]!.port}`,
        "controller.listener.names": links.map(({ name }) => name).join(),
        listeners: links.map(({ name, port }) => `${name}://127.0.0.1:${port}`).join(),
        "advertised.listeners": links.map(({ name, proxy }) => `${name}://${proxy.address}`).join(),
        ...shared,
      }),
    }),
    ...links.map(({ name, port, proxy }, index) =>
      prepareMember(index + 1, port, {
        "process.roles": "broker",
        "controller.quorum.voters": `${CONTROLLER_ID}@${proxy.address}`,
        "controller.listener.names": name,
        ...shared,
      }),
    ),
  ]);
  for (const node of [controller, ...nodes])
    stack.defer(async () => {
      // A broker that stops in an orderly way waits for the controller, which may be gone or frozen.
      await node.kill();
      await node[Symbol.asyncDispose]();
    });
  await Promise.all([controller, ...nodes].map((node) => node.start()));
  const owned = stack.move();
  return {
    nodes,
    controller,
    cutOff(broker) {
      const { proxy } = links[nodes.indexOf(broker)]!;
      proxy.mode = "refuse";
      proxy.cut();
      return { [Symbol.dispose]: () => void (proxy.mode = "pass") };
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

const REPLICATED = {
  "default.replication.factor": "3",
  "min.insync.replicas": "2",
  "offsets.topic.replication.factor": "3",
  // A killed leader returns as a follower, so leadership never moves unexpectedly during a test.
  "auto.leader.rebalance.enable": "false",
};

/** Configures and formats one of three brokers. */
async function prepareMember(
  id: number,
  controllerPort: number,
  settings: Readonly<Record<string, string>>,
): Promise<OwnBroker> {
  const inner = `INNER://127.0.0.1:${await freePort()}`;
  const isController = settings["process.roles"] !== "broker";
  return prepareNode(await freePort(), controllerPort, {
    properties: (plain) => ({
      "node.id": String(id),
      listeners: `${isController ? plain["listeners"] : plain["listeners"]!.replace(/,CONTROLLER:.*/, "")},${inner}`,
      "advertised.listeners": `${plain["advertised.listeners"]},${inner}`,
      "listener.security.protocol.map": `${plain["listener.security.protocol.map"]},INNER:PLAINTEXT`,
      "inter.broker.listener.name": "INNER",
      ...REPLICATED,
      ...settings,
    }),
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
      // A controller has no port for clients. Its brokers wait for it.
      if (all["process.roles"] !== "controller")
        await untilReady(child, () => servesMetadata(port), { timeoutMs: 60_000 });
      if (isDown) await proxy.up();
      isDown = false;
    },
    async kill() {
      const wasDown = isDown;
      isDown = true;
      child?.kill();
      await Promise.all([child?.exited, wasDown || proxy.down()]);
    },
    async stop() {
      process.kill(broker.pid, "SIGTERM");
      await child!.exited;
      await broker.kill();
    },
    freeze() {
      const frozen = child!;
      process.kill(frozen.pid, "SIGSTOP");
      return { [Symbol.dispose]: () => void (frozen.exit() ?? process.kill(frozen.pid, "SIGCONT")) };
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
