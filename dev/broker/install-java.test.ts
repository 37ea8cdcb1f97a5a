import { expect, it } from "vitest";

import { javaAdvice, javaInstallCommand } from "./install-java.ts";

it.each([
  [["apt-get", "brew"], false, /^sudo apt-get update && sudo apt-get install -y openjdk-25-\S+ maven$/],
  [["apt-get"], true, /^apt-get update && apt-get install /],
  [["dnf"], false, /^sudo dnf install -y java-25-\S+ maven$/],
  [["brew"], false, /^brew install openjdk maven && brew link/],
])("with %j, and root %j, the command matches %s", (programs, isRoot, expected) => {
  expect(javaInstallCommand((program) => programs.includes(program), isRoot)).toMatch(expected);
});

it("names the download sites if the package manager is unknown", () => {
  expect(javaAdvice(javaInstallCommand(() => false))).toContain("https://maven.apache.org");
});
