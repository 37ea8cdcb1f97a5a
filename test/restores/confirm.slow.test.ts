import { tmpdir } from "node:os";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";

import { type Running, startCommand } from "../support/cli/command.ts";
import { createTestDatabase } from "../support/database.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { startWeir, type Weir } from "../support/weir.ts";

const QUESTION = "Put it on hold?";

let weir: Weir;
beforeAll(async () => {
  weir = await startWeir({ serve: true });
});
afterAll(() => weir[Symbol.asyncDispose]());
beforeEach(async () => void (await restore(["--release"], false).ended));

function restore(args: string[], isOnTerminal: boolean, url = weir.databaseUrl): Running {
  return startCommand(["restore", ...args], { cwd: tmpdir(), env: { WEIR_DATABASE_URL: url }, isOnTerminal });
}

/** Runs the command in a terminal, in which somebody types an answer if it asks. */
async function inTerminal(args: string[], answer = "no\n", url?: string) {
  const command = restore(args, true, url);
  await expect.poll(() => command.written).toMatch(/Put it on hold\?|Next:|hold has ended/);
  command.type(command.written.includes(QUESTION) ? answer : "");
  return await command.ended;
}

const isOnHold = async (): Promise<boolean> =>
  (await queryOnce(weir.databaseUrl, "select from admin.restore where released_at is null")).length > 0;

test.each(["no\n", "\n"])(
  "names the database that is in use, and changes nothing after %j",
  async (answer) => {
    const { host, pathname } = new URL(weir.databaseUrl);
    const { code, stdout } = await inTerminal([], answer);
    expect(stdout).toContain(`The database ${pathname.slice(1)} at ${host} is in use by a server`);
    expect([code, await isOnHold()]).toEqual([1, false]);
    expect(
      await queryOnce(weir.databaseUrl, "select from event_log.topic where restored_at is not null"),
    ).toEqual([]);
  },
);

test("places the hold after a yes, and asks neither during the hold nor for its end", async () => {
  expect(await inTerminal([], "yes\n")).toMatchObject({ code: 0 });
  expect(await isOnHold()).toBe(true);
  for (const args of [[], ["--release"]])
    expect(await inTerminal(args)).toMatchObject({ code: 0, stdout: expect.not.stringContaining("in use") });
  expect(await isOnHold()).toBe(false);
});

test("with --yes, it says that the database is in use, and goes on", async () => {
  const { code, stdout } = await inTerminal(["--yes"]);
  expect([code, stdout.includes("is in use"), stdout.includes(QUESTION)]).toEqual([0, true, false]);
  expect(stdout).not.toContain("rehearsal");
  expect(await isOnHold()).toBe(true);
});

test("without a terminal, it needs --yes", async () => {
  const { code, stdout, stderr } = await restore([], false).ended;
  expect([code, stdout, await isOnHold()]).toEqual([1, "", false]);
  expect(stderr).toMatch(/is in use[^]*Nothing was changed. To go ahead, add --yes/);
  expect(await restore(["--yes"], false).ended).toMatchObject({ code: 0 });
  expect(await isOnHold()).toBe(true);
});

test("does not ask about a database that nothing uses", async () => {
  await using restored = await createTestDatabase();
  expect(await inTerminal([], "no\n", restored.url)).toMatchObject({
    code: 0,
    stdout: expect.not.stringContaining("in use"),
  });
});

test("no answer in a terminal is no yes", async () => {
  const command = restore([], true);
  command.type("");
  expect(await command.ended).toMatchObject({
    code: 1,
    stdout: expect.stringContaining("There was no answer."),
  });
  expect(await isOnHold()).toBe(false);
});

test("tells a rehearsal to skip the next steps, unless the database takes over", async () => {
  await using restored = await createTestDatabase();
  expect((await inTerminal([], undefined, restored.url)).stdout).toMatch(/rehearsal, you are done[^]*Next:/);
  expect((await inTerminal(["--take-over"], undefined, restored.url)).stdout).not.toContain("rehearsal");
});
