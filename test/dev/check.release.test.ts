import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { INTENDED_BREAKS } from "../../dev/intended-breaks.ts";
import { hasHistory } from "../support/repository.ts";
import { LATEST_RELEASE } from "../support/programs/released.ts";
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
  const notCompared = `not compared with ${LATEST_RELEASE}`;

  it("says so if the history lacks the latest release", async () => {
    expect(await check({ CI: "" })).toContain(notCompared);
  });

  it("fails without that release in CI, and says how to get it", async () => {
    await expect(check({ CI: "true" })).rejects.toMatchObject({
      code: 1,
      stdout: expect.stringMatching(`${notCompared}.*git fetch --unshallow`) as string,
    });
  });

  it.runIf(hasHistory())("finds a renumbered field on main, unless exactly that is listed", async () => {
    const file = join(folder, "proto/weir/v1/event.proto");
    writeFileSync(file, readFileSync(file, "utf8").replace("string name = 1", "string name = 999"));
    const author = "-c user.name=Test -c user.email=test@example.com -c commit.gpgsign=false";
    await shell(folder, `git checkout -qB main && git ${author} commit -qam renumber`);
    // Lends the copy this clone's history.
    const objects = await shell(
      ROOT,
      "git -c safe.directory='*' rev-parse --path-format=absolute --git-path objects",
    );
    const compare = () => check({ CI: "", GIT_ALTERNATE_OBJECT_DIRECTORIES: objects });
    const { code, stdout } = await compare().then(expect.unreachable, (error) => error);
    expect(code).toBe(1);
    expect(stdout).toMatch(new RegExp(`API of ${LATEST_RELEASE}[^]*field "1" with name "name"`));

    const api = [...INTENDED_BREAKS.flatMap((each) => each.api ?? []), ...stdout.match(/(?<=\d:)Prev.*/g)];
    const list = (messages: readonly string[]) =>
      writeFileSync(
        join(folder, "dev/intended-breaks.ts"),
        `export const INTENDED_BREAKS = ${JSON.stringify([{ api: messages }])};`,
      );
    list(api);
    expect(await compare()).toContain(`(compared with ${LATEST_RELEASE})`);
    list([...api, "Something else"]);
    await expect(compare()).rejects.toMatchObject({
      stdout: expect.stringContaining("Listed, but not found: Something else") as string,
    });
  });
});
