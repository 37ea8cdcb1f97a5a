import { randomBytes } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

import { startChild, untilReady, type Child } from "../process/child.ts";
import { type Journal } from "../process/journal.ts";
import { UTF8_NAMES } from "../process/maven.ts";
import { servesMetadata } from "./probe.ts";
import { brokerProperties, propertiesFile } from "./properties.ts";
import { runTool } from "../process/tool.ts";

/** Options for starting a Kafka broker. */
export interface KafkaOptions {
  /** The folder of Kafka's jars. */
  readonly jars: string;
  /** The absolute path for the broker's configuration and log segments. Created if missing. */
  readonly dataDir: string;
  /** The absolute path of the folder for `kafka.log`. */
  readonly logDir: string;
  /** The client port, on 127.0.0.1. */
  readonly port: number;
  /** The controller port, on 127.0.0.1. It may change between starts with the same data. */
  readonly controllerPort: number;
  /** Broker settings that override the defaults. */
  readonly settings?: Readonly<Record<string, string>>;
  readonly journal?: Journal | undefined;
  readonly signal?: AbortSignal | undefined;
}

const READY_TIMEOUT_MS = 60_000;

/**
 * Starts a single-node Apache Kafka, formatting its storage the first time, and resolves once it serves requests. Its
 * data survives a stop or a kill. Topics are not created automatically.
 */
export async function startKafka(options: KafkaOptions): Promise<Child> {
  const { jars, dataDir, port, controllerPort, signal } = options;
  const logFile = join(options.logDir, "kafka.log");
  const logDirs = join(dataDir, "log");
  const config = join(dataDir, "server.properties");
  const log4j = join(dataDir, "log4j2.properties");
  mkdirSync(dataDir, { recursive: true });
  const layout = { host: "127.0.0.1", port, advertised: `127.0.0.1:${port}`, controllerPort, logDirs };
  const properties = { ...brokerProperties(layout), ...options.settings };
  writeFileSync(config, propertiesFile(properties));
  writeFileSync(log4j, propertiesFile(log4jProperties(logFile)));

  const env = { ...process.env, ...UTF8_NAMES };
  const archive = join(jars, "classes.jsa");
  const isRecorded = existsSync(archive);
  const jvm = [
    "-Xmx512m",
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-Djava.awt.headless=true",
    "-Dfile.encoding=UTF-8",
    `-Dlog4j2.configurationFile=${pathToFileURL(log4j).href}`,
    "-Xlog:cds=off",
    "-cp",
    join(jars, "*"),
  ];
  const useArchive = isRecorded ? [`-XX:SharedArchiveFile=${archive}`] : [];
  if (!existsSync(join(logDirs, "meta.properties"))) {
    // An interrupted format leaves no topic partitions, so these would be real data.
    if (
      existsSync(logDirs) &&
      readdirSync(logDirs).some((name) => /^(?!__cluster_metadata-).+-\d+$/.test(name))
    )
      throw new Error(
        `${logDirs} contains topics but no meta.properties. Move the folder away to start over.`,
      );
    rmSync(logDirs, { recursive: true, force: true });
    const clusterId = randomBytes(16).toString("base64url");
    // Pass the id in the same argument, because one that starts with a dash would be parsed as an option.
    const format = ["kafka.tools.StorageTool", "format", `--cluster-id=${clusterId}`, "-c", config];
    await runTool("java", [...useArchive, ...jvm, ...format], {
      failure: "Kafka's data folder could not be formatted",
      env,
      journal: options.journal,
      signal,
    });
  }

  // The first run writes an archive of its loaded classes on exit, which halves later startup times.
  const recording = `${archive}.${process.pid}`;
  const child = await startChild({
    name: "Kafka",
    command: "java",
    args: [
      ...(isRecorded ? useArchive : [`-XX:ArchiveClassesAtExit=${recording}`]),
      ...jvm,
      "kafka.Kafka",
      config,
    ],
    cwd: dataDir,
    env,
    logFile,
    journal: options.journal,
  });
  void child.exited.then(({ signal: endedBy }) => {
    if (!existsSync(recording)) return;
    // A truncated archive is worse than none.
    if (endedBy === "SIGKILL") rmSync(recording);
    else renameSync(recording, archive);
  });
  await untilReady(child, () => servesMetadata(port), { timeoutMs: READY_TIMEOUT_MS, signal });
  return isRecorded ? child : { ...child, stopRemark: "wrote its class archive, once" };
}

/** The broker rotates its own log. The JVM's output is appended to the same file. */
function log4jProperties(file: string): Record<string, string> {
  return {
    status: "error",
    "appender.file.type": "RollingFile",
    "appender.file.name": "FILE",
    "appender.file.fileName": file,
    "appender.file.filePattern": `${file}.%i`,
    "appender.file.layout.type": "PatternLayout",
    "appender.file.layout.pattern": "%d{ISO8601} %-5p %c{1} %m%n",
    "appender.file.policies.type": "Policies",
    "appender.file.policies.size.type": "SizeBasedTriggeringPolicy",
    "appender.file.policies.size.size": "20MB",
    "appender.file.strategy.type": "DefaultRolloverStrategy",
    "appender.file.strategy.max": "2",
    "rootLogger.level": "info",
    "rootLogger.appenderRef.file.ref": "FILE",
  };
}
