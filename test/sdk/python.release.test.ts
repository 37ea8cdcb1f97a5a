import { cpSync, globSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, describe, test } from "vitest";

import { read } from "../docs/markdown.ts";
import {
  bash,
  folder,
  installPackage,
  installTools,
  programs,
  project,
  python,
  sources,
  TIMEOUT_MS,
  withoutNode,
} from "./python.ts";

describe.skipIf("missing" in python)("the Python package", { timeout: TIMEOUT_MS }, () => {
  beforeAll(installPackage, TIMEOUT_MS);
  beforeAll(installTools, TIMEOUT_MS);

  test.concurrent("it passes ruff and mypy, and so do the README's programs with its types", async ({
    expect,
  }) => {
    // A copy, because the other test builds from the clone meanwhile.
    const copy = join(folder, "checked");
    cpSync(sources, copy, { recursive: true, filter: (path) => !/__pycache__|_cache$/.test(path) });
    const [generated] = globSync(join(project, ".venv/lib/*/site-packages/weir/gen"));
    cpSync(generated!, join(copy, "src/weir/gen"), { recursive: true });
    const output = await bash(`
      mypy --strict ${programs.map(({ name }) => name).join(" ")}
      cd "${copy}"; ruff format --check; ruff check; mypy`);
    expect(output.match(/^Success/gm)).toHaveLength(2);
  });

  test.concurrent("a git URL and an sdist give the same files as the folder", async ({ expect }) => {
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
