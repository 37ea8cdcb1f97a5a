import { type Command } from "commander";
import { expect, test } from "vitest";

import { WeirCommand } from "../../cli/command/command.ts";
import { loadCommands } from "../support/cli/load-commands.ts";
import { runWithEnv } from "../support/cli/command.ts";

/** Parses a command's options without running it. */
function parse(command: Command, args: string): unknown {
  command.exitOverride().parseOptions(args.split(" "));
  return command.opts();
}

async function find(path: string): Promise<Command> {
  let command: Command = await loadCommands();
  for (const name of path.split(" ")) command = command.commands.find((each) => each.name() === name)!;
  return command;
}

test.each([
  "deliveries cancel s --yes",
  "deliveries recover s --since now-1h",
  "subscriptions create s --pull",
])("%s rejects two filters, and advises AND", async (words) => {
  const args = [...words.split(" "), "--filter", "data.n = 1", '--filter=type = "com.*"'];
  const { code, stderr } = await runWithEnv({ WEIR_TOKEN: "" }, args);
  expect(stderr).toMatch(/^error: Give --filter once.* AND /);
  expect(code).toBe(2);
});

test.each([
  ["subscriptions create", "--tenant", "a", "b"],
  ["subscriptions update", "--filter", "", "b"],
  ["listen", "--source", "a", "b"],
  ["deliveries cancel", "--until", "now-1h", "now"],
  ["deliveries recover", "--mode", "missing", "all"],
  ["dead-letters redrive", "--reason", "A", "B"],
  ["consumers restart", "--to", "3=1200", "4=0"],
  ["tail", "--from", "now-1h", "now"],
  ["sources create", "--id-from", "body:shop", "body:id"],
  ["restore", "--erased", "a.ndjson", "b.ndjson"],
  ["token", "--scope", "events.read", "events.write"],
])("%s rejects a second value for %s", async (path, name, first, second) => {
  const command = await find(path);
  expect(() => parse(command, `${name}=${first} ${name} ${second}`)).toThrow(`Give ${name} once`);
});

test.each([
  ["token", "--scope", "events.read", "events.write"],
  ["subscriptions create", "--retry-statuses", "404", "409"],
  ["sources create", "--kept-query-parameters", "a", "b"],
])("%s says how to give %s several values", async (path, name, first, second) => {
  const command = await find(path);
  expect(() => parse(command, `${name} ${first} ${name} ${second}`)).toThrow(
    "separate its values with commas",
  );
});

test("a new option takes one value by default, and the error quotes neither", () => {
  const command = new WeirCommand("new").option("-c, --customer <name>", "", "default");
  expect(() => parse(command, "-c lou --customer kim")).toThrow(/^Give --customer once(?!.*(lou|kim))/);
});

test.each([
  ["search", "--url a --url b --token c --token d --limit 1 --limit 2", { url: "b", token: "d", limit: 2 }],
  ["publish", "--source /a --source /b --ext a=1 --ext b=2", { source: "/b", ext: ["a=1", "b=2"] }],
  ["erase", "--reason a --reason b --yes --yes", { reason: "b", yes: true }],
  ["tail", "--cursor a --cursor b", { cursor: "b" }],
  ["outbox snapshot", "--after 1 --after 2", { after: "2" }],
  ["erasures apply", "--reason a --reason b", { reason: "b" }],
  ["deliveries cancel", "--filter a --filter=a", { filter: "a" }],
  ["stats", "--percentiles 50 --percentiles 90,99", { percentiles: [50, 90, 99] }],
  ["tenants update", "--set-limit subscriptions=1 --set-limit subscriptions=2", { setLimit: { length: 2 } }],
])("%s accepts %s", async (path, args, options) => {
  expect(parse(await find(path), args)).toMatchObject(options);
});
