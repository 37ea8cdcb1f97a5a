import { chmodSync, mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";

import { findOpenSearchJava } from "./runtime.ts";

/** The folder of a Java that only prints its version. */
function javaOf(version: string): string {
  const home = mkdtempSync("/var/tmp/weir-java-");
  onTestFinished(() => rmSync(home, { recursive: true }));
  mkdirSync(join(home, "bin"));
  writeFileSync(join(home, "bin", "java"), `#!/bin/sh\necho 'openjdk version "${version}"' >&2\n`);
  for (const path of ["", "bin", "bin/java"]) chmodSync(join(home, path), 0o755);
  return home;
}

it("says what to install if Java is missing or too old", () => {
  expect(() => findOpenSearchJava({ PATH: "" })).toThrow(/no Java on the PATH\. Install openjdk-21/);
  expect(() => findOpenSearchJava({ PATH: join(javaOf("17.0.15"), "bin") })).toThrow(
    /needs Java 21 or newer, and the one on the PATH is Java 17\. Install /,
  );
});

it("prefers OPENSEARCH_JAVA_HOME to the Java that runs Kafka", () => {
  const home = javaOf("21.0.4");
  const env = { OPENSEARCH_JAVA_HOME: home, PATH: join(javaOf("17.0.15"), "bin") };
  expect(findOpenSearchJava(env).javaHome).toBe(realpathSync(home));
});
