import { tmpdir } from "node:os";
import { expect, test } from "vitest";

import { runWithEnv, startCommand } from "../support/cli/command.ts";
import { sql } from "../support/server/poison.ts";
import { createEmptyDatabase, createTestDatabase } from "../support/database.ts";

const run = (url: string, line: string) => runWithEnv({ WEIR_DATABASE_URL: url }, line.split(" "));
const saying = (text: string): string => expect.stringContaining(text) as string;

test(
  "weir restore lists a key, and --local deletes it before any server starts",
  { timeout: 120_000 },
  async () => {
    await using database = await createTestDatabase();
    const { url } = database;
    const created = await run(url, "keys create leaked --scope events.write --local --json");
    expect(JSON.parse(created.stdout)).toMatchObject({
      apiKey: { name: "apiKeys/leaked", scopes: ["events.write"] },
      secret: saying("weir_ak_"),
    });
    expect(await run(url, "keys create leaked --local")).toMatchObject({
      code: 1,
      stderr: saying("already exists"),
    });

    const restore = startCommand(["restore"], { cwd: tmpdir(), env: { WEIR_DATABASE_URL: url } });
    expect((await restore.ended).stdout).toContain("API keys: 1\n    apiKeys/leaked\n");
    expect(await run(url, "keys delete leaked --local")).toMatchObject({ code: 0 });
    expect(await run(url, "keys list --local")).toMatchObject({ code: 0, stdout: saying("No keys.") });
    const entries = await sql({ databaseUrl: url }, "select result from admin.audit_entry order by id");
    expect(entries).toEqual([{ result: "OK" }, { result: "API_KEY_EXISTS" }, { result: "OK" }]);
  },
);

test("--local says what is missing", { timeout: 120_000 }, async () => {
  await using empty = await createEmptyDatabase();
  expect(await run(empty.url, "keys list --local")).toMatchObject({
    code: 3,
    stderr: saying("migrate` first"),
  });
  expect(await run("", "keys list --local")).toMatchObject({
    code: 3,
    stderr: saying("WEIR_DATABASE_URL is not set"),
  });
});
