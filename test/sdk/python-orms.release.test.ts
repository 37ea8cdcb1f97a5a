import { join } from "node:path";
import { beforeAll, describe } from "vitest";

import { installPackage, installTools, project, python, TIMEOUT_MS } from "./python.ts";
import { testLibraryVersions } from "./python-differential.suite.ts";
import { testPythonScenarios } from "./scenarios/python.suite.ts";

describe.skipIf("missing" in python)("the Python inbox with current ORMs", () => {
  beforeAll(installPackage, TIMEOUT_MS);
  beforeAll(installTools, TIMEOUT_MS);

  testPythonScenarios(join(project, ".venv/bin/python"), "orms");
  testLibraryVersions();
});
