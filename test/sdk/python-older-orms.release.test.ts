import { join } from "node:path";
import { beforeAll, describe } from "vitest";

import { bash, installPackage, OLDER_DRIVERS, project, python, TIMEOUT_MS } from "./python.ts";
import { testLibraryVersions } from "./python-differential.suite.ts";
import { testPythonScenarios } from "./scenarios/python.suite.ts";

/** Django's long-term support release, and the previous minor release of SQLAlchemy. */
const ORMS = "Django==5.2.20 SQLAlchemy==2.0.44";

describe.skipIf("missing" in python)("the Python inbox with older ORMs", () => {
  beforeAll(installPackage, TIMEOUT_MS);
  beforeAll(async () => {
    await bash(`
      (unset PIP_CONSTRAINT; pip install ${OLDER_DRIVERS} ${ORMS})
      pip install asyncpg greenlet psycopg2-binary pytest Flask; pip install --no-deps Flask-SQLAlchemy`);
  }, TIMEOUT_MS);

  testPythonScenarios(join(project, ".venv/bin/python"), "orms");
  testLibraryVersions();
});
