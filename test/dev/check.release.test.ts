import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { hasHistory } from "../support/repository.ts";
import { LATEST_RELEASE, VERSIONS } from "../support/programs/released.ts";
import { copyRepository, ROOT, shell } from "../support/programs/package.ts";

const folder = mkdtempSync(join(tmpdir(), "weir-check-"));
const check = (env: NodeJS.ProcessEnv): Promise<string> =>
  shell(folder, `'${process.execPath}' dev/check.ts contract-breaking`, env);

beforeAll(async () => {
  await copyRepository(folder);
  symlinkSync(join(ROOT, "node_modules"), join(folder, "node_modules"));
});

afterAll(() => rmSync(folder, { recursive: true, force: true }));

describe("the check for breaking changes", () => {
  const notCompared = `not compared with ${VERSIONS.join(", ")}`;

  it("names the releases that the history lacks", async () => {
    expect(await check({ CI: "" })).toContain(notCompared);
  });

  it("fails without them in CI, and says how to get them", async () => {
    await expect(check({ CI: "true" })).rejects.toMatchObject({
      code: 1,
      stdout: expect.stringMatching(`${notCompared}.*git fetch --unshallow`) as string,
    });
  });

  it.runIf(hasHistory())("finds a renumbered field that is committed to main", async () => {
    const file = join(folder, "proto/weir/v1/event.proto");
    writeFileSync(file, readFileSync(file, "utf8").replace("string name = 1", "string name = 999"));
    const author = "-c user.name=Test -c user.email=test@example.com -c commit.gpgsign=false";
    await shell(folder, `git checkout -qB main && git ${author} commit -qam renumber`);
    // Lends the copy this clone's history.
    const objects = await shell(
      ROOT,
      "git -c safe.directory='*' rev-parse --path-format=absolute --git-path objects",
    );
    await expect(check({ CI: "", GIT_ALTERNATE_OBJECT_DIRECTORIES: objects })).rejects.toMatchObject({
      code: 1,
      stdout: expect.stringMatching(`API of ${LATEST_RELEASE}[^]*field "1" with name "name"`) as string,
    });
  });
});
