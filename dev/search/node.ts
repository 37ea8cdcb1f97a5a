import { chownSync, mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

import { type Child, startChild, untilReady } from "../process/child.ts";
import { type Journal } from "../process/journal.ts";
import { UTF8_NAMES } from "../process/maven.ts";
import { type OpenSearchRuntime } from "./runtime.ts";

/** Options for starting an OpenSearch node. */
export interface OpenSearchOptions {
  readonly runtime: OpenSearchRuntime;
  /** The absolute path for the node's configuration and data. Created if missing. Its user must be able to reach it. */
  readonly folder: string;
  readonly logFile: string;
  /** The HTTP port, on 127.0.0.1. */
  readonly port: number;
  /** The port for other nodes, on 127.0.0.1. */
  readonly transportPort: number;
  /** Replace those of a single node. */
  readonly discovery?: Readonly<Record<string, string | readonly string[]>> | undefined;
  /** More settings for opensearch.yml. */
  readonly settings?: Readonly<Record<string, unknown>> | undefined;
  /** More files for the configuration folder, by their paths in it. */
  readonly configFiles?: Readonly<Record<string, string>> | undefined;
  /** Replace {@link QUICK_START}. */
  readonly jvmOptions?: readonly string[] | undefined;
  readonly journal?: Journal | undefined;
  readonly signal?: AbortSignal | undefined;
}

const READY_TIMEOUT_MS = 180_000;

/** A small heap, and only Java's quick compiler. Not for measuring speed. With half as much, the circuit breaker trips on garbage. */
const QUICK_START = ["-Xms512m", "-Xmx1g", "-XX:TieredStopAtLevel=1"];

const LOG4J = `status = error
appender.console.type = Console
appender.console.name = console
appender.console.layout.type = PatternLayout
appender.console.layout.pattern = %d{ISO8601} %-5p %c{1} %m%n
rootLogger.level = info
rootLogger.appenderRef.console.ref = console
`;

/**
 * Starts a node, by default without authentication, and resolves once its cluster has formed and every primary shard is in use. Its
 * data survives a stop or a kill.
 */
export async function startOpenSearch(options: OpenSearchOptions): Promise<Child> {
  const { runtime, folder, port } = options;
  const [config, data, temporary] = [join(folder, "config"), join(folder, "data"), join(folder, "tmp")];
  const settings = {
    "network.host": "127.0.0.1",
    "http.port": port,
    "transport.port": options.transportPort,
    "path.data": data,
    "path.logs": temporary,
    // The thresholds are percentages, which a developer's disk often exceeds with plenty of room left.
    "cluster.routing.allocation.disk.threshold_enabled": false,
    ...(options.discovery ?? { "discovery.type": "single-node" }),
    ...options.settings,
  };
  const jvmOptions = [
    ...(options.jvmOptions ?? QUICK_START),
    "-XX:+UseG1GC",
    `-Djava.io.tmpdir=${temporary}`,
    "--add-modules=jdk.incubator.vector",
    "-javaagent:agent/opensearch-agent.jar",
  ];
  const files = {
    "opensearch.yml": Object.entries(settings)
      .map(([name, value]) => `${name}: ${JSON.stringify(value)}\n`)
      .join(""),
    "jvm.options": `${jvmOptions.join("\n")}\n`,
    "log4j2.properties": LOG4J,
    ...options.configFiles,
  };
  const own = (path: string): void => runtime.user && chownSync(path, runtime.user.uid, runtime.user.gid);
  for (const each of [folder, config, data, temporary]) {
    mkdirSync(each, { recursive: true });
    own(each);
  }
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(config, name)), { recursive: true });
    writeFileSync(join(config, name), text);
    own(join(config, name));
  }

  const child = await startChild({
    name: "OpenSearch",
    command: join(runtime.home, "bin", "opensearch"),
    args: [],
    cwd: runtime.home,
    env: {
      PATH: process.env["PATH"],
      ...UTF8_NAMES,
      OPENSEARCH_JAVA_HOME: runtime.javaHome,
      OPENSEARCH_PATH_CONF: config,
      OPENSEARCH_TMPDIR: temporary,
    },
    user: runtime.user,
    logFile: options.logFile,
    journal: options.journal,
  });
  return untilReady(child, () => hasPrimaries(port), { timeoutMs: READY_TIMEOUT_MS, signal: options.signal });
}

async function hasPrimaries(port: number): Promise<boolean> {
  const url = `http://127.0.0.1:${port}/_cluster/health?wait_for_status=yellow&timeout=1s&cluster_manager_timeout=1s`;
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(5_000) });
    await response.body?.cancel();
    return response.ok;
  } catch {
    return false;
  }
}
