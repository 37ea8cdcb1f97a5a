import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";

import { chooseKafkaRuntime, javaMajor, type Machine } from "./choose-runtime.ts";

const nothing: Machine = {
  java: () => undefined,
  hasMaven: () => false,
  hasDocker: () => false,
  hasJars: () => false,
  installCommand: () => "brew install maven",
};
const withJava: Machine = { ...nothing, java: () => 25, hasMaven: () => true };
const withDocker: Machine = { ...nothing, hasDocker: () => true };
const withBoth: Machine = { ...withJava, hasDocker: () => true };

let dataFolder: string;

beforeEach(() => {
  dataFolder = mkdtempSync(join(tmpdir(), "weir-runtime-"));
});

afterEach(() => rmSync(dataFolder, { recursive: true }));

describe("the Kafka runtime", () => {
  it.each<[string, Partial<Machine>]>([
    ["with Maven", { java: () => 25, hasMaven: () => true }],
    ["with cached jars", { java: () => 26, hasJars: () => true }],
    ["even if Docker is available", { java: () => 25, hasMaven: () => true, hasDocker: () => true }],
  ])("is Java %s", (_, machine) => {
    expect(chooseKafkaRuntime({ ...nothing, ...machine }, dataFolder)).toBe("java");
  });

  it.each<[string, Partial<Machine>]>([
    ["Java is missing", {}],
    ["Java is too old", { java: () => 24, hasMaven: () => true, hasJars: () => true }],
    ["there is no Maven and there are no jars", { java: () => 25 }],
  ])("is Docker if %s", (_, machine) => {
    expect(chooseKafkaRuntime({ ...nothing, ...machine, hasDocker: () => true }, dataFolder)).toBe("docker");
  });

  it.each<[string, Partial<Machine>, string]>([
    ["nothing", {}, "Java is not installed,"],
    ["an old Java", { java: () => 24, hasMaven: () => true }, "Java 24 is too old,"],
    ["no Maven", { java: () => 25 }, "Java 25 is installed but Maven (mvn) is not,"],
  ])(
    "is an error that ends with the command to install Java if there is %s and no Docker",
    (_, machine, found) => {
      const choose = (): unknown => chooseKafkaRuntime({ ...nothing, ...machine }, dataFolder);
      expect(choose).toThrow(found);
      expect(choose).toThrow(/^[^\n]*WEIR_KAFKA_BROKERS[^\n]*\n\nbrew install maven$/);
    },
  );
});

describe("existing data", () => {
  const JAVA_DATA = "kafka/log/meta.properties";
  const DOCKER_DATA = "kafka-docker/meta.properties";
  const createData = (file: string): void => {
    mkdirSync(dirname(join(dataFolder, file)), { recursive: true });
    writeFileSync(join(dataFolder, file), "");
  };

  it.each([
    ["java", JAVA_DATA],
    ["docker", DOCKER_DATA],
  ])("from %s keeps its runtime even if the other is available", (runtime, file) => {
    createData(file);
    expect(chooseKafkaRuntime(withBoth, dataFolder)).toBe(runtime);
  });

  it.each<[string, string, Machine, string]>([
    ["Java", JAVA_DATA, withDocker, "Java is not installed: install Java 25 with Maven"],
    ["Docker", DOCKER_DATA, withJava, "Docker is not responding: start it"],
  ])("from %s causes an error if that runtime is gone", (_, file, machine, what) => {
    createData(file);
    const choose = (): unknown => chooseKafkaRuntime(machine, dataFolder);
    expect(choose).toThrow(what);
    expect(choose).toThrow(/^[^\n]*delete the folder to start over\./);
  });

  it("from both runtimes does not affect the choice", () => {
    for (const file of [JAVA_DATA, DOCKER_DATA]) createData(file);
    expect(chooseKafkaRuntime(withBoth, dataFolder)).toBe("java");
    expect(chooseKafkaRuntime(withDocker, dataFolder)).toBe("docker");
  });
});

it("rejects a data folder with a comma, which Kafka would read as two folders", () => {
  expect(() => chooseKafkaRuntime(withJava, "/home/a,b/.weir")).toThrow(
    /^Kafka cannot keep data in \/home\/a,b\/\.weir, [^\n]*WEIR_DEV_DATA_DIR[^\n]*$/,
  );
  expect(chooseKafkaRuntime(withDocker, "/home/a,b/.weir")).toBe("docker");
});

describe("the version of Java", () => {
  it.each([
    ['openjdk version "17.0.15" 2025-04-15', 17],
    ['openjdk version "21" 2023-09-19', 21],
    ['java version "1.8.0_392"', 8],
    ["Unable to locate a Java Runtime.", undefined],
  ])("in %j is %s", (printed, major) => {
    expect(javaMajor(printed)).toBe(major);
  });
});
