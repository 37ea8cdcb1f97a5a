import { execFile, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";

import { insertEvents } from "#event-store/postgres/write/events.ts";
import { transaction } from "#postgres/db/tx.ts";

import { openDatabase, sketchEvent } from "../support/postgres/fixture.ts";
import { startWeir, type Weir } from "../support/weir.ts";

// Runs the SearchService commands in docs/guides/search.md and the command in docs/guides/tail.md, changing only the port.

const ROOT = join(import.meta.dirname, "../..");
const commandsOf = (page: string, service: string): readonly string[] =>
  Array.from(
    readFileSync(join(ROOT, page), "utf8").matchAll(/^(?:buf )?curl .*?(?=^```)/gms),
    ([command]) => command,
  ).filter((command) => command.includes(`weir.v1.${service}/`));
const SEARCHES = commandsOf("docs/guides/search.md", "SearchService");
const TAILS = commandsOf("docs/guides/tail.md", "TailService");

let weir: Weir;
beforeAll(async () => {
  weir = await startWeir();
  await using database = openDatabase(weir.databaseUrl);
  const order = sketchEvent({
    id: "order-1",
    source: "/shop",
    type: "com.acme.order.declined",
    extensions: new Map([["severitytext", "WARN"]]),
    data: new TextEncoder().encode('{"amount":120}'),
    offset: 0n,
  });
  await transaction(database, (tx) => insertEvents(tx, [order]));
});
afterAll(() => weir[Symbol.asyncDispose]());

test("the pages contain commands", () => {
  expect(SEARCHES.length).toBeGreaterThanOrEqual(5);
  expect(TAILS).toHaveLength(1);
});

test.each(SEARCHES)("%s", async (command) => {
  const { stdout } = await promisify(execFile)("sh", ["-c", here(command)], await surroundings());
  expect(JSON.stringify(JSON.parse(stdout))).toContain("events/%2Fshop:order-1");
});

test.each(TAILS)("%s", async (command) => {
  // A tail only ends on a signal. The real buf is a child of npm's wrapper, so the whole process group gets it.
  const running = spawn("sh", ["-c", here(command)], { ...(await surroundings()), detached: true });
  let written = "";
  for await (const text of running.stdout.setEncoding("utf8")) {
    written += text;
    if (written.includes('"opened"')) process.kill(-running.pid!, "SIGTERM");
  }
  expect(written).toContain('"opened"');
});

const here = (command: string): string => command.replace("http://127.0.0.1:8080", weir.baseUrl);

const surroundings = async () => ({
  cwd: ROOT,
  env: {
    // Without HOME, buf would put its cache in the repository.
    ...process.env,
    PATH: `${join(ROOT, "node_modules/.bin")}${delimiter}${process.env["PATH"] ?? ""}`,
    WEIR_TOKEN: await weir.token(),
  },
});
