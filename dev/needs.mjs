// What the tests need of the machine beside Node.js. `npm test` asks for it before anything else, on the pinned Node.js;
// ends with 1 and one line where something is missing.
import { spawnSync } from "node:child_process";

import { fail } from "./install.mjs";
import { cacheFolder } from "./broker/jars.ts";
import { missingForJars, thisMachine } from "./broker/choose-runtime.ts";

const noJava = missingForJars(thisMachine(cacheFolder()));
const missing = [
  ...(noJava === undefined ? [] : [`Java 17 with Maven (${noJava})`]),
  ...["curl", "git"].filter((tool) => spawnSync(tool, ["--version"]).error !== undefined),
];
if (missing.length > 0) {
  const packages = "openjdk-17-jre-headless maven curl git";
  fail(
    `The tests need ${missing.join(", ")}, which Docker does not replace (Debian: apt-get install ${packages}).`,
  );
}
