import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";

import { javaAdvice, javaInstallCommand, OLDEST_JAVA } from "./install-java.ts";
import { kafkaJarsFolder } from "./jars.ts";

/** How the broker runs: from jars on the local Java, or from the Docker image. */
export type KafkaRuntime = "java" | "docker";

/** Detects what is installed on this machine. */
export interface Machine {
  /** The major version of `java`, or undefined if it is not installed. */
  readonly java: () => number | undefined;
  readonly hasMaven: () => boolean;
  readonly hasDocker: () => boolean;
  /** Whether the jars are already in the cache. */
  readonly hasJars: () => boolean;
  /** The shell command that installs Java and Maven, if one is known. */
  readonly installCommand: () => string | undefined;
}

/**
 * Chooses how to run Kafka. Existing data keeps its runtime, because each runtime has its own data folder. Otherwise it
 * is a Java that is new enough, with cached jars or Maven, and failing that, Docker.
 *
 * @throws Error that says what is missing and what to do.
 */
export function chooseKafkaRuntime(machine: Machine, dataFolder: string): KafkaRuntime {
  const existing = runtimeOfExistingData(dataFolder);
  const missing = missingForJars(machine);
  if (existing !== "docker" && missing === undefined) {
    // Kafka reads log.dirs as a comma-separated list.
    if (dataFolder.includes(","))
      throw new Error(
        `Kafka cannot keep data in ${dataFolder}, because the path contains a comma: set WEIR_DEV_DATA_DIR to another folder.`,
      );
    return "java";
  }
  if (existing !== "java" && machine.hasDocker()) return "docker";
  if (existing === "docker")
    throw new Error(
      `Kafka's data in ${dataFolder} was created with Docker, but Docker is not responding: ` +
        "start it, or delete the folder to start over.",
    );
  if (existing === "java")
    throw new Error(
      `Kafka's data in ${dataFolder} was created with Java, but ${missing}: ` +
        `install Java ${OLDEST_JAVA} with Maven, or delete the folder to start over. ${javaAdvice(machine.installCommand())}`,
    );
  throw new Error(
    `Kafka needs Java ${OLDEST_JAVA} with Maven, or Docker; ${missing}, and Docker is not responding. Install either, ` +
      `or set WEIR_KAFKA_BROKERS to your own brokers. ${javaAdvice(machine.installCommand())}`,
  );
}

/** Whether a broker has run from this folder. */
export function hasKafkaData(dataFolder: string): boolean {
  return runtimesWithData(dataFolder).length > 0;
}

/** The runtime that created the existing data. Undefined if there is no data, or data from both. */
function runtimeOfExistingData(dataFolder: string): KafkaRuntime | undefined {
  const runtimes = runtimesWithData(dataFolder);
  return runtimes.length === 1 ? runtimes[0] : undefined;
}

function runtimesWithData(dataFolder: string): readonly KafkaRuntime[] {
  const folders = { java: join("kafka", "log"), docker: "kafka-docker" };
  return (["java", "docker"] as const).filter((runtime) =>
    existsSync(join(dataFolder, folders[runtime], "meta.properties")),
  );
}

/** Says briefly why Kafka's jars cannot run on this machine, or returns undefined if they can. */
export function missingForJars(machine: Machine): string | undefined {
  const java = machine.java();
  if (java === undefined) return "Java is not installed";
  if (java < OLDEST_JAVA) return `Java ${java} is too old`;
  return machine.hasJars() || machine.hasMaven()
    ? undefined
    : `Java ${java} is installed but Maven (mvn) is not`;
}

/** Inspects this machine, and looks for Kafka's jars in the given cache. */
export function thisMachine(cache: string): Machine {
  return {
    java() {
      const { status, stderr } = spawnSync("java", ["-version"], { encoding: "utf8" });
      return status === 0 ? javaMajor(stderr) : undefined;
    },
    hasMaven: () => spawnSync("mvn", ["--version"], { stdio: "ignore" }).status === 0,
    hasDocker: () => spawnSync("docker", ["info"], { stdio: "ignore", timeout: 10_000 }).status === 0,
    hasJars: () => existsSync(kafkaJarsFolder(cache)),
    installCommand: javaInstallCommand,
  };
}

/** Parses the major version from `java -version`: 17 for `openjdk version "17.0.15"`, 8 for `"1.8.0_392"`. */
export function javaMajor(printed: string): number | undefined {
  const [, first, second] = /version "(\d+)(?:\.(\d+))?/.exec(printed) ?? [];
  if (first === undefined) return undefined;
  return Number(first === "1" && second !== undefined ? second : first);
}
