import { execFile } from "node:child_process";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

import { expect, test, vi } from "vitest";

import { type CommandEntry } from "../../cli/command/program.ts";
import { COMMANDS } from "../../cli/main.ts";
import { loadCommands } from "../support/cli/load-commands.ts";
import { type Run, runInProcess, startCommand } from "../support/cli/command.ts";
import { CLOSED_ADDRESS } from "../support/closed-address.ts";

// Help, version and usage errors. None of these commands gets as far as a connection.

const ROOT = join(import.meta.dirname, "../..");

function run(args: readonly string[], { token = "token", commands = COMMANDS } = {}): Promise<Run> {
  vi.stubEnv("WEIR_TOKEN", token);
  return runInProcess(args, commands).finally(() => vi.unstubAllEnvs());
}

test.each([
  [[], "weir [options] [command]"],
  [["help"], "weir [options] [command]"],
  [["-h"], "weir [options] [command]"],
  [["help", "fly"], "weir [options] [command]"],
  [["help", "send"], "weir send [options] <file...>"],
  [["generate", "-h"], "weir generate [options]"],
  [["search", "--limit", "0", "--help"], "weir search [options] [filter]"],
  [["consumers", "--help"], "weir consumers [options] [command]"],
  [["help", "consumers", "restart"], "weir consumers restart [options] <group>"],
  [["consumers", "pause", "a-group", "--help"], "weir consumers pause [options] <group>"],
])("%j prints the help of %s", async (args, usage) => {
  const { code, stdout, stderr } = await run(args);
  expect([code, stdout.split("\n")[0], stderr]).toEqual([0, `Usage: ${usage}`, ""]);
});

test.each(["install", "uninstall"])("outbox %s says to encode a / in the password", async (command) => {
  // The second is a valid URL, whose host and port are the user and the start of the password.
  for (const login of ["app:hunter2/x", `${CLOSED_ADDRESS}/hunter2`]) {
    const { code, stderr } = await run(["outbox", command, `postgres://${login}@${CLOSED_ADDRESS}/shop`]);
    expect([code, stderr]).toEqual([3, expect.stringContaining("/ as %2F")]);
    expect(stderr).not.toContain("hunter2");
  }
});

test.each(COMMANDS.map(([name]) => name))("the help of %s lists its exit codes", async (name) => {
  expect((await run(["help", name])).stdout).toMatch(/^Exit codes:\n {2}0 /m);
});

test("every command that deletes, revokes or cancels accepts --yes", async () => {
  const removing = (await loadCommands()).commands
    .flatMap((group) => [group, ...group.commands])
    .map((command) => ({
      name: `${command.parent!.name()} ${command.name()}`,
      flags: command.options.map(({ long }) => long),
    }))
    .filter(
      ({ name, flags }) =>
        / (delete|revoke|cancel|discard|uninstall|clear|clean|erase|resolve)\b/.test(name) ||
        flags.includes("--prune"),
    );
  expect(removing.map(({ name }) => name)).toContain("keys delete");
  expect(removing.filter(({ flags }) => !flags.includes("--yes"))).toEqual([]);
});

test("--version prints the version", async () => {
  expect(await run(["--version"])).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/^\d+\.\d+\.\d+\n$/) as string,
  });
});

test.each([
  [["fly"], "unknown command 'fly'"],
  [["serch", "--help"], "Did you mean search?"],
  [["consumers", "paus", "a-group"], "Did you mean pause?"],
  [["search", "--limt", "1"], "Did you mean --limit?"],
  [["retry"], "Did you mean deliveries retry?"],
  [["publish", "--sorce", "/a", "--type", "t"], "Did you mean --source?"],
  [["publish", "--type", "t"], "required option '--source <source>'"],
  [["import", "x.csv"], "weir send FILE"],
  [["search", "--version"], "unknown option '--version'"],
  [["search", "type", "=", "a"], "Put quotes around"],
  [["where", "/shop", "-5"], "put -- before it"],
  [["search", "-n", "5"], "unknown option '-n'"],
  [["search", "-json"], "unknown option '-json'"],
  [["tail", "--from", "now-1y"], "such as now-1h"],
  [["publish", "--source", "/a", "--type", "t", "--data", "{a:1}"], "--data is not valid JSON"],
  [["publish", "--source", "/a", "--type", "t", "--ext", "id=1"], "id is a standard attribute"],
  [["subscriptions", "create", "a"], "--webhook URL, --sqs URL or --pull"],
  [["subscriptions", "create", "a", "--pull", "--timeout", "5s"], "--timeout does not apply to a pull"],
  [["subscriptions", "update", "a"], "at least one setting"],
  [["deliveries", "list", "--since", "now-1h"], "Use --created-since"],
  [["deliveries", "--until", "now-1h"], "weir deliveries cancel SUBSCRIPTION --until TIME --dry-run"],
  [["deliveries", "summary", "a", "--until", "now-1h"], "Use --created-until"],
  [["deliveries", "recover", "a"], "--failed-since TIME, or --since TIME"],
  [["deliveries", "recover", "a", "--failed-since", "now", "--mode", "all"], "Use --since instead"],
  [["subscriptions", "update", "a", "--max-age", "15"], "such as 30s,"],
  [["listen", "--forward-to", "3000"], "must be an http or https URL"],
  [["listen", "--forward-to", "localhost:3000", "--secret", "short"], "--secret must be whsec_"],
  [["send"], "missing required argument 'file'"],
  [["send", "none.ndjson"], "Cannot read none.ndjson"],
  [["send", "-", "--format", "xml"], "Allowed choices are ndjson, csv"],
  [["send", "-", "--url", "weir"], "--url: baseUrl must be an absolute"],
  [["send", "-", "--speed"], "unknown option '--speed'"],
  [["send", "-", "--refused", "--format=csv"], "'--refused <file>' needs a value"],
  [["generate", "--rate", "0"], "Use a number above 0"],
  [["generate", "--duration", "1y"], "Use a duration such as 30s"],
  [["subscriptions", "update", "a", "--max-age", "0.4ms", "--url", "none"], "Use a duration such as 30s"],
])("%j exits with 2 and says: %s", async (args, message) => {
  const { code, stdout, stderr } = await run(args);
  expect(stderr).toContain(message);
  expect(stderr).toMatch(/\nRun "weir[a-z ]* --help" for usage\.\n$/);
  expect([code, stdout]).toEqual([2, ""]);
});

test("does not echo the value of a misspelled option", async () => {
  expect((await run(["search", "--tokn=secret"])).stderr).toMatch(/^error: unknown option '--tokn'\n/);
});

test.each([
  ["", "set WEIR_TOKEN"],
  ["a\nb", "WEIR_TOKEN is not a valid token"],
  ["tökén", "WEIR_TOKEN is not a valid token"],
  ["a b", "WEIR_TOKEN is not a valid token"],
])("rejects the token %j", async (token, message) => {
  for (const args of [["send", "-"], ["generate"]])
    expect(await run(args, { token })).toMatchObject({
      code: 2,
      stderr: expect.stringContaining(message) as string,
    });
});

test("loads only the command that is used, and returns its exit code", async () => {
  const loaded: string[] = [];
  const commands = ["one", "two"].map((name): CommandEntry => [
    name,
    "",
    async () => {
      loaded.push(name);
      return { define: (command) => void command.command("nested").handler(() => Promise.resolve(1)) };
    },
  ]);
  await run(["--help"], { commands });
  expect(loaded).toEqual([]);
  expect(await run(["two", "nested"], { commands })).toMatchObject({ code: 1 });
  expect(loaded).toEqual(["two"]);
});

/** The commands or options under each heading of a help. */
async function sectionsOf(...args: string[]) {
  const sections = (await run([...args, "--help"])).stdout.split("\n\n").map((text) => text.split(":\n"));
  return Object.fromEntries(
    sections.map(([heading, ...lines]) => [heading, lines.join(":\n").match(/(?<=^ {2})[a-z-]+/gm)]),
  );
}

test("the help lists each command under its task", async () => {
  const sections = await sectionsOf();
  expect(sections["Deliver events"]).toContain("subscriptions");
  expect(sections["Run Weir"]).toContain("serve");
  expect(sections["Other commands"]).toEqual(["completion", "help"]);
});

test.each([
  ["create", ["--dry-run"]],
  ["update", []],
])("the help of subscriptions %s has a heading for each setting", async (name, own) => {
  const sections = await sectionsOf("subscriptions", name);
  expect(sections["Pull subscriptions"]).toContain("--lease");
  expect(sections["Other options"]).toEqual([
    "--tenant",
    "--description",
    ...own,
    "--json",
    "--url",
    "--token",
    "-h",
  ]);
});

test("exits with 3 if the help cannot be written", async () => {
  const readOnlyOutput = { cwd: tmpdir(), env: {}, shell: 'exec "$@" 1< /dev/null' };
  expect(await startCommand(["--help"], readOnlyOutput).ended).toMatchObject({ code: 3 });
});

test("runs with npx in a clone", { tags: "slow" }, async () => {
  const { stdout } = await promisify(execFile)("npx", ["--no-install", "weir", "send", "--help"], {
    cwd: ROOT,
  });
  expect(stdout).toMatch(/^Usage: weir send /);
});
