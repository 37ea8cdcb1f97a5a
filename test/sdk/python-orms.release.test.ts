import { join } from "node:path";
import { beforeAll, describe } from "vitest";

import { need, offer } from "../support/programs/toolchains.ts";
import { bash, installPackage, project, python, TIMEOUT_MS } from "./python.ts";
import { testLibraryVersions } from "./python-differential.suite.ts";
import { testPythonScenarios } from "./scenarios/python.suite.ts";

const newerPython = await offer("the current Django", () =>
  need("python3.12", ["-c", "import ensurepip"], "Python 3.12 with venv"),
);

describe.skipIf("missing" in python || "missing" in newerPython)("the Python inbox with current ORMs", () => {
  beforeAll(installPackage, TIMEOUT_MS);
  beforeAll(async () => {
    await bash(`python3.12 -m venv --clear .venv; pip install "$WEIR/sdk/python" -r "$PIP_CONSTRAINT"`);
  }, TIMEOUT_MS);

  testPythonScenarios(join(project, ".venv/bin/python"), "orms");
  testLibraryVersions();
});
