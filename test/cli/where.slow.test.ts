import { afterAll, beforeAll, expect, test } from "vitest";

import { insertEvents } from "#event-store/postgres/write/events.ts";
import { transaction } from "#postgres/db/tx.ts";

import { openDatabase, sketchEvent } from "../support/postgres/fixture.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { type Run, runWithEnv } from "../support/cli/command.ts";

let weir: Weir;
let token: string;
beforeAll(async () => {
  weir = await startWeir();
  token = await weir.token({ scope: "events.read" });
  await using database = openDatabase(weir.databaseUrl);
  const stored = [
    { id: "order 1", offset: 7n },
    { id: "twice", offset: 8n, time: "2026-11-01T09:30:00.123456Z" },
    { id: "twice", offset: 9n, time: "2026-11-01T09:30:00.123457Z" },
  ].map((sketch) => sketchEvent({ source: "/shop", topic: weir.topic, ...sketch }));
  await transaction(database, (tx) => insertEvents(tx, stored));
});
afterAll(() => weir[Symbol.asyncDispose]());

function run(...args: readonly string[]): Promise<Run> {
  const env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: token };
  return runWithEnv(env, ["where", ...args]);
}

test("prints the journey as lines of JSON in a pipe, by name and by source and id", async () => {
  for (const args of [
    ["events/%2Fshop:order%201"],
    ["/shop", "order 1"],
    ["/shop", "order 1", "--at", `${weir.topic}/0/7`],
  ]) {
    const { code, stdout, stderr } = await run(...args);
    expect([code, stderr]).toEqual([0, ""]);
    expect(stdout).not.toContain("$");
    const lines = stdout.trim().split("\n");
    expect(lines.map((line) => JSON.parse(line) as unknown)).toMatchObject([
      { position: { topic: weir.topic, offset: "7" }, accepted: { principal: "alice" } },
      { position: { topic: weir.topic, offset: "7" }, stored: {} },
    ]);
  }
});

test("distinguishes events with the same name by their full-precision time", async () => {
  const linesAt = async (time: string): Promise<readonly unknown[]> => {
    const { code, stdout } = await run("/shop", "twice", "--time", time);
    expect(code).toBe(0);
    return stdout.split("\n").flatMap((line) => (line === "" ? [] : [JSON.parse(line) as unknown]));
  };
  const other = (await linesAt("2026-11-01T10:30:00.123456+01:00")).at(-1) as { readonly otherTime: string };
  expect(other).toEqual({ otherTime: "2026-11-01T09:30:00.123457Z" });
  expect((await linesAt(other.otherTime)).at(-1)).toEqual({ otherTime: "2026-11-01T09:30:00.123456Z" });
  // A time without an offset is not read as local time.
  expect(await run("/shop", "twice", "--time", "2026-11-01T09:30:00.123456")).toMatchObject({ code: 2 });
});

test("exits with 1 for an unknown event, and with 2 for invalid arguments", async () => {
  const unseen = await run("/shop", "none");
  expect([unseen.code, unseen.stdout]).toEqual([1, ""]);
  expect(unseen.stderr).toContain("was not found among stored events");
  expect(unseen.stderr).toContain("add --at TOPIC/PARTITION/OFFSET");
  expect((await run("/shop", "order 1", "--time", "1970-01-01T00:00:00Z")).code).toBe(1);
  for (const args of [
    [],
    ["a", "b", "c"],
    ["/shop", "order 1", "--at", "somewhere"],
    ["/shop", "order 1", "--time", "once"],
    ["not a name"],
  ])
    expect(await run(...args)).toMatchObject({ code: 2, stdout: "" });
});
