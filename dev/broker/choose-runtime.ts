import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";

import { kafkaJarsFolder } from "./jars.ts";

const OLDEST_JAVA = 17;
const ON_DEBIAN = "(Debian: apt-get install openjdk-17-jre-headless maven)";

/** What a broker runs on: jars on this machine's Java, or the image on Docker. */
export type KafkaRuntime = "java" | "docker";

/** What can be asked of this machine. */
export interface Machine {
  /** The major version of `java`; undefined where there is none. */
  readonly java: () => number | undefined;
  readonly hasMaven: () => boolean;
  readonly hasDocker: () => boolean;
  /** The jars were fetched before. */
  readonly hasJars: () => boolean;
}

/**
 * What to run Kafka on: what this data folder's log was begun on, for neither goes on with the other's; else Java 17 or
 * later with jars from the cache or Maven to fetch them, else Docker.
 *
 * @throws Error of one line that says what is missing and what to do.
 */
export function chooseKafkaRuntime(machine: Machine, dataFolder: string): KafkaRuntime {
  const begun = begunOn(dataFolder);
  const missing = missingForJars(machine);
  if (begun !== "docker" && missing === undefined) {
    // Kafka reads its setting as a list of folders.
    if (dataFolder.includes(","))
      throw new Error(
        `Kafka cannot keep data in ${dataFolder}, whose path has a comma: set WEIR_DEV_DATA_DIR to another.`,
      );
    return "java";
  }
  if (begun !== "java" && machine.hasDocker()) return "docker";
  if (begun === "docker")
    throw new Error(
      `Kafka's data in ${dataFolder} were begun on Docker, and there is no Docker that answers: ` +
        "start it, or delete the folder to begin anew.",
    );
  if (begun === "java")
    throw new Error(
      `Kafka's data in ${dataFolder} were begun on Java, and ${missing}: ` +
        `install Java ${OLDEST_JAVA} with Maven ${ON_DEBIAN}, or delete the folder to begin anew.`,
    );
  throw new Error(
    `Kafka needs Java ${OLDEST_JAVA} with Maven, or Docker; ${missing}, and no Docker that answers. Install either ` +
      `${ON_DEBIAN}, or set WEIR_KAFKA_BROKERS to brokers of your own.`,
  );
}

/** Undefined where there is no log yet, and where there is one of each. */
function begunOn(dataFolder: string): KafkaRuntime | undefined {
  const onJava = existsSync(join(dataFolder, "kafka", "log", "meta.properties"));
  const onDocker = existsSync(join(dataFolder, "kafka-docker", "meta.properties"));
  if (onJava === onDocker) return undefined;
  return onJava ? "java" : "docker";
}

/** Why Kafka's jars cannot be run on this machine, in a few words; undefined where they can. */
export function missingForJars(machine: Machine): string | undefined {
  const java = machine.java();
  if (java === undefined) return "there is no Java";
  if (java < OLDEST_JAVA) return `there is only Java ${java}`;
  return machine.hasJars() || machine.hasMaven() ? undefined : `there is Java ${java} but no Maven (mvn)`;
}

/** This machine, with Kafka's jars in this cache. */
export function thisMachine(cache: string): Machine {
  return {
    java() {
      const { status, stderr } = spawnSync("java", ["-version"], { encoding: "utf8" });
      return status === 0 ? javaMajor(stderr) : undefined;
    },
    hasMaven: () => spawnSync("mvn", ["--version"], { stdio: "ignore" }).status === 0,
    hasDocker: () => spawnSync("docker", ["info"], { stdio: "ignore", timeout: 10_000 }).status === 0,
    hasJars: () => existsSync(kafkaJarsFolder(cache)),
  };
}

/** The major version in what `java -version` prints, such as `openjdk version "17.0.15"`; 8 for `"1.8.0_392"`. */
export function javaMajor(printed: string): number | undefined {
  const [, first, second] = /version "(\d+)(?:\.(\d+))?/.exec(printed) ?? [];
  if (first === undefined) return undefined;
  return Number(first === "1" && second !== undefined ? second : first);
}
