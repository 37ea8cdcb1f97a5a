import { join } from "node:path";
import { beforeAll, describe } from "vitest";

import { bash, installPackage, OLDER_DRIVERS, project, python, TIMEOUT_MS } from "./python.ts";
import { testPythonScenarios } from "./scenarios/python.suite.ts";

describe.skipIf("missing" in python)("the Python inbox with older database libraries", () => {
  beforeAll(installPackage, TIMEOUT_MS);
  beforeAll(async () => {
    await bash(`pip install asyncpg; unset PIP_CONSTRAINT; pip install ${OLDER_DRIVERS}`);
  }, TIMEOUT_MS);

  testPythonScenarios(join(project, ".venv/bin/python"), "olderLibraries");
});
