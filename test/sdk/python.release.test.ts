import { globSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";

import { read } from "../docs/markdown.ts";
import { installPackage, installTools, project, python, TIMEOUT_MS, withoutNode } from "./python.ts";

describe.skipIf("missing" in python)("the Python package", { timeout: TIMEOUT_MS }, () => {
  beforeAll(installPackage, TIMEOUT_MS);
  beforeAll(installTools, TIMEOUT_MS);

  test("a git URL and an sdist give the same files as the folder", async () => {
    await withoutNode(`
      pip install --no-deps --target from-git "git+file://$WEIR#subdirectory=sdk/python"
      (cd "$WEIR/sdk/python" && hatchling build --target sdist --directory "${project}")
      pip install --no-deps --target from-sdist weir_sdk-*.tar.gz
      for copy in from-git from-sdist; do
        diff -r -x __pycache__ $copy/weir .venv/lib/*/site-packages/weir
      done`);
    // Nothing else is installed, such as a top-level google or io.
    const { version } = JSON.parse(read("package.json")) as { version: string };
    const installed = globSync("*", { cwd: join(project, "from-sdist") });
    expect(installed.toSorted()).toEqual(["weir", `weir_sdk-${version}.dist-info`]);
  });
});
