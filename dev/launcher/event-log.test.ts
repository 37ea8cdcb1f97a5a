import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";

import { type Machine } from "../broker/choose-runtime.ts";
import { chooseLocalLog, keepLog, type LogRequest } from "./event-log.ts";

const nothing: Machine = {
  java: () => undefined,
  hasMaven: () => false,
  hasDocker: () => false,
  hasJars: () => false,
  installCommand: () => undefined,
};
const withJava: Machine = { ...nothing, java: () => 25, hasMaven: () => true };

let folder: string;
beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), "weir-log-"))));
afterEach(() => rmSync(folder, { recursive: true }));

function choose(machine: Machine, request: Partial<LogRequest> = {}) {
  const plain = { refusesKafka: false, movesLog: false, hasBrokers: false, usesOpenSearch: false };
  return chooseLocalLog({ ...plain, ...request }, machine, folder);
}

describe("a new data folder", () => {
  it("gets Kafka from Java, Docker or the operator", () => {
    const kafka = { kind: "kafka", isMovedFirst: false };
    expect(choose(withJava)).toEqual({ ...kafka, runtime: "java" });
    expect(choose({ ...nothing, hasDocker: () => true })).toEqual({ ...kafka, runtime: "docker" });
    expect(choose(nothing, { hasBrokers: true })).toEqual({ ...kafka, runtime: undefined });
  });

  it("otherwise gets PostgreSQL, with a line that says why", () => {
    expect(choose({ ...nothing, java: () => 11 })).toEqual({
      kind: "postgres",
      notice:
        "no Kafka: the event log is in PostgreSQL, because Java 11 is too old, and Docker is not responding",
    });
    expect(choose(withJava, { refusesKafka: true }).kind).toBe("postgres");
  });

  it("needs Kafka for OpenSearch", () => {
    expect(() => choose(nothing, { usesOpenSearch: true })).toThrow(/^Kafka needs Java 25/);
  });

  it.each(["hasBrokers", "usesOpenSearch", "movesLog"])("rejects --no-kafka with %s", (other) => {
    expect(() => choose(withJava, { refusesKafka: true, [other]: true })).toThrow(
      /^Cannot start with --no-kafka/,
    );
  });
});

describe("a folder whose log is in PostgreSQL", () => {
  beforeEach(() => keepLog(folder, "postgres"));

  it("keeps it when Java appears", () => expect(choose(withJava).kind).toBe("postgres"));

  it.each(["hasBrokers", "usesOpenSearch"])("needs --move-log for %s", (other) => {
    expect(() => choose(withJava, { [other]: true })).toThrow("add --move-log");
    expect(choose(withJava, { [other]: true, movesLog: true })).toMatchObject({ isMovedFirst: true });
    keepLog(folder, "kafka");
    expect(choose(withJava, { [other]: true, movesLog: true })).toMatchObject({ isMovedFirst: false });
  });
});

it.each([
  ["was started with Kafka", () => keepLog(folder, "kafka")],
  [
    "Weir 0.3 created",
    () => {
      mkdirSync(join(folder, "kafka/log"), { recursive: true });
      writeFileSync(join(folder, "kafka/log/meta.properties"), "");
    },
  ],
])("a folder that %s never falls back to PostgreSQL", (_, create) => {
  create();
  expect(() => choose(nothing)).toThrow("Java is not installed");
  expect(() => choose(withJava, { refusesKafka: true })).toThrow("start without --no-kafka");
});

it("names a damaged file instead of guessing", () => {
  writeFileSync(join(folder, "event-log"), "");
  expect(() => choose(withJava)).toThrow(`${join(folder, "event-log")} must contain`);
});
