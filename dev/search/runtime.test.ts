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
  expect(() => findOpenSearchJava({ PATH: "" })).toThrow(/no Java on the PATH\. .*adoptium/);
  expect(() => findOpenSearchJava({ PATH: join(javaOf("21.0.4"), "bin") })).toThrow(
    /needs Java 25 or newer, and the one on the PATH is Java 21\. .*adoptium/,
  );
});

it("takes the Java on the PATH, which also runs Kafka", () => {
  const home = javaOf("25.0.3");
  const env = { OPENSEARCH_JAVA_HOME: javaOf("25.0.2"), PATH: join(home, "bin") };
  expect(findOpenSearchJava(env).javaHome).toBe(realpathSync(home));
});
