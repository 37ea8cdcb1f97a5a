// Checks for the tools that the tests need besides Node.js. `npm test` runs this first, on the pinned Node.js. If any
// is missing, it says so and exits with 1.
import { spawnSync } from "node:child_process";

import { fail } from "./install.mjs";
import { javaAdvice, javaInstallCommand } from "./broker/install-java.ts";
import { cacheFolder } from "./broker/jars.ts";
import { missingForJars, thisMachine } from "./broker/choose-runtime.ts";

const noJava = missingForJars(thisMachine(cacheFolder()));
const missing = [
  ...(noJava === undefined ? [] : [`Java 17 with Maven (${noJava})`]),
  ...["curl", "git"].filter((tool) => spawnSync(tool, ["--version"]).error !== undefined),
];
if (missing.length > 0) {
  const advice = noJava === undefined ? "" : ` ${javaAdvice(javaInstallCommand())}`;
  fail(`The tests need ${missing.join(", ")}, which Docker does not replace.${advice}`);
}
