import { tmpdir } from "node:os";
import { expect, test } from "vitest";

import { startCommand } from "../support/cli/command.ts";
import { createTestDatabase } from "../support/database.ts";

test("log lines on a terminal have colours, unless NO_COLOR is set", async () => {
  await using database = await createTestDatabase();
  const migrate = async (more: Record<string, string>) => {
    const env = { WEIR_DATABASE_URL: database.url, TERM: "xterm", ...more };
    const options = { cwd: tmpdir(), env, isOnTerminal: true, staysOpen: false };
    const { stdout } = await startCommand(["migrate"], options).ended;
    expect(stdout).toContain("INFO");
    return stdout;
  };
  expect(await migrate({})).toContain("\u001B[");
  expect(await migrate({ NO_COLOR: "1" })).not.toContain("\u001B[");
});
