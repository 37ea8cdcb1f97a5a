import { join } from "node:path";
import { beforeAll, describe } from "vitest";

import { bash, installPackage, project, python, TIMEOUT_MS } from "./python.ts";
import { testPythonScenarios } from "./scenarios/python.suite.ts";

/** Releases that are about a year old. sdk/python/README.md lists them. */
const LIBRARIES = "asyncpg==0.30.0 psycopg==3.2.13 psycopg-binary==3.2.13 psycopg-pool==3.2.8";

describe.skipIf("missing" in python)("the Python inbox with older database libraries", () => {
  beforeAll(installPackage, TIMEOUT_MS);
  beforeAll(async () => {
    await bash(`unset PIP_CONSTRAINT; pip install ${LIBRARIES}`);
  }, TIMEOUT_MS);

  testPythonScenarios(join(project, ".venv/bin/python"), "olderLibraries");
});
