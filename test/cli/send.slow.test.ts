/** @module-tag both-logs */
import { randomUUID } from "node:crypto";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";

import { readLog } from "../support/event-log.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { enterNewFolder, type Run, runWithEnv, startCommand } from "../support/cli/command.ts";

let weir: Weir;
let env: Record<string, string>;
let folder: string;
beforeAll(async () => {
  weir = await startWeir();
  env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token({ scope: "events.write" }) };
});
afterAll(() => weir[Symbol.asyncDispose]());
beforeEach(() => {
  folder = enterNewFolder();
});

const weirRun = (args: readonly string[], variables = {}): Promise<Run> =>
  runWithEnv({ ...env, ...variables }, args);
const write = (name: string, text: string): void => writeFileSync(join(folder, name), text);
const read = (name: string): string => readFileSync(join(folder, name), "utf8");

function line(source: string, number: number, more: Record<string, unknown> = {}): string {
  const event = { specversion: "1.0", id: String(number), source, type: "t", time: new Date().toISOString() };
  return JSON.stringify({ ...event, subject: `s${String(number % 8)}`, data: { number }, ...more });
}

/**
 * Returns the payload (or a header) of each event from a source on the log, by id. The first occurrence of an id wins.
 */
async function logged(source: string, headerName?: string): Promise<ReadonlyMap<string, string>> {
  const found = new Map<string, string>();
  for (const { headers, value } of await readLog(weir, weir.topic)) {
    const header = (name: string): string => String(headers.find(([each]) => each === name)?.[1]);
    if (header("ce_source") === source && !found.has(header("ce_id")))
      found.set(header("ce_id"), headerName === undefined ? String(value) : header(headerName));
  }
  return found;
}

/** How many events of a type are on the log. */
async function numberOf(type: string): Promise<number> {
  const records = await readLog(weir, weir.topic);
  return records.filter(({ headers }) =>
    headers.some(([name, value]) => name === "ce_type" && String(value) === type),
  ).length;
}

test("sends a file byte for byte, and reports what was rejected and why", async () => {
  const source = `/cli/${randomUUID()}`;
  const big = line(source, 0).replace('{"number":0}', '{"big": 12345678901234567890, "n": 1.0}');
  const old = line(source, 2, { time: "2001-01-01T00:00:00Z" });
  write(
    "orders.ndjson",
    [big, "{ no JSON", line(source, 1), old, line(source, 3, { id: "" }), ""].join("\n"),
  );
  const { code, stdout, stderr } = await weirRun(["send", "orders.ndjson"]);
  expect(stderr).toMatch(/^orders\.ndjson:2: refused: /);
  expect(stderr).toMatch(/^orders\.ndjson:4: warning: .*webhooks/m);
  expect(stderr).toMatch(/^orders\.ndjson:4: refused: /m);
  expect(stdout).toMatch(
    /^2 events acknowledged, 3 refused, [\d,]+\/s\nRefused records and reasons: orders\.refused\.ndjson\n$/,
  );
  expect(code).toBe(1);
  expect([...(await logged(source))]).toEqual(
    expect.arrayContaining([
      ["0", '{"big": 12345678901234567890, "n": 1.0}'],
      ["1", '{"number":1}'],
    ]),
  );
  const refused = read("orders.refused.ndjson")
    .trimEnd()
    .split("\n")
    .map((text) => JSON.parse(text) as object);
  expect(refused).toMatchObject([
    { line: 2, reason: "MALFORMED", record: "{ no JSON" },
    { line: 4, reason: "TIME_OUT_OF_WINDOW", record: old, violations: [{ field: "event.attributes.time" }] },
    { line: 5, reason: "INVALID_ATTRIBUTES" },
  ]);
  expect(existsSync(join(folder, "orders.ndjson.weir-send.json"))).toBe(false);
});

test("keeps the text of every time", async () => {
  const source = `/cli/${randomUUID()}`;
  const second = new Date().toISOString().slice(0, "2026-11-01T09:30:00".length);
  const texts = [".5+00:00", ".1234567890123Z", "-00:00", "Z"].map((rest) => `${second}${rest}`);
  write("times.ndjson", texts.map((time, number) => line(source, number, { time })).join("\n"));
  const rows = texts.map((time, number) => `csv${String(number)},${source},t,${time}`);
  write("times.csv", ["id,source,type,time", ...rows].join("\n"));
  for (const name of ["times.ndjson", "times.csv"]) {
    expect(await weirRun(["send", name])).toMatchObject({ code: 0, stderr: "" });
  }
  const wanted = ["", "csv"].flatMap((id) => texts.map((time, number) => [`${id}${String(number)}`, time]));
  expect(Object.fromEntries(await logged(source, "ce_time"))).toEqual(Object.fromEntries(wanted));
});

test("sends CSV and standard input", async () => {
  const source = `/cli/${randomUUID()}`;
  const time = new Date().toISOString();
  write("orders.csv", `id,source,type,time,data\na,${source},t,${time},"x, ""y"""\nb,${source},t,${time},\n`);
  expect(await weirRun(["send", "orders.csv"])).toMatchObject({ code: 0, stderr: "" });
  expect(
    await startCommand(["send", "-"], { cwd: folder, env, input: `${line(source, 7)}\n` }).ended,
  ).toMatchObject({
    code: 0,
    stderr: "",
  });
  expect(Object.fromEntries(await logged(source))).toEqual({ a: 'x, "y"', b: "null", 7: '{"number":7}' });
});

test("reports a conflict across files, and accepts the corrected refused file", async () => {
  const source = `/cli/${randomUUID()}`;
  const time = new Date().toISOString();
  write("a.json", `[${line(source, 1, { time })}]`);
  write("b.csv", `ID;Source;Type;Time;Data\n1;${source};t;${time.replace("T", " ")};second\n`);
  const conflict = {
    code: 1,
    stderr: expect.stringMatching(/^b\.csv:2: refused: An earlier record/) as string,
  };
  expect(await weirRun(["send", "--dry-run", "a.json", "b.csv"], { WEIR_TOKEN: "" })).toMatchObject(conflict);
  expect(readdirSync(folder).toSorted()).toEqual(["a.json", "b.csv"]);

  const run = await weirRun(["send", "a.json", "b.csv"]);
  expect(run).toMatchObject(conflict);
  expect(run.stdout).toMatch(
    /^a\.json: 1 event acknowledged, 0 refused.*\nb\.csv: 0 events acknowledged, 1 refused/,
  );
  write("b.refused.ndjson", read("b.refused.ndjson").replace('"record":"1;', '"record":"2;'));
  expect(await weirRun(["send", "b.refused.ndjson"])).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/^[^\n]* until you delete them: b\.refused\.ndjson\n$/) as string,
  });
  expect(Object.fromEntries(await logged(source))).toEqual({ 1: '{"number":1}', 2: "second" });
});

const ROWS = ["--rows-as-data", "--type", "t", "--time-from", "Sold at"];

test("sends a table's rows as data, then its corrected rows, and then the table when it has grown", async () => {
  const source = `/cli/${randomUUID()}`;
  const at = new Date().toISOString();
  const args = ["send", "sales.csv", ...ROWS, "--source", source, "--numbers", "Total"];
  const row = (total: string): string => `${at},007,${total}\n`;
  write("sales.csv", `Sold at,Till,Total\n${row("1.50")}${row("1.50")}${row("1.5O")}`);
  expect(await weirRun(args)).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/^sales\.csv:4: refused: Total: "1\.5O" is not a number/) as string,
  });

  // The corrected row equals two stored rows, and must not be taken for one of them.
  write("sales.refused.ndjson", read("sales.refused.ndjson").replace(",1.5O", ",1.50"));
  expect(await weirRun(["send", "sales.refused.ndjson"])).toMatchObject({ code: 0 });
  const payload = `{"Sold at":"${at}","Till":"007","Total":1.50}`;
  expect([...(await logged(source)).values()]).toEqual([payload, payload, payload]);

  write("sales.csv", `${read("sales.csv")}${row("1.50")}`);
  expect((await weirRun(args)).stdout).toMatch(/^3 events acknowledged, 1 refused/);
  expect([...(await logged(source)).values()]).toEqual([payload, payload, payload, payload]);
});

test("resumes a table with the same ids, and only with the same options", async () => {
  const source = `/cli/${randomUUID()}`;
  const row = `${new Date().toISOString()},a\n`;
  const args = ["send", "sales.csv", ...ROWS, "--source", source];
  // The second header is invalid, which ends the run after its first two rows.
  write("sales.csv", `Sold at,Till\n${row}${row}Sold at,Sold at\n${row}`);
  expect((await weirRun(args)).code).toBe(2);
  expect(JSON.parse(read("sales.csv.weir-send.json"))).toMatchObject({ records: 2 });

  write("sales.csv", `Sold at,Till\n${row.repeat(3)}`);
  expect(await weirRun([...args, "--subject-from", "Till"])).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("The input or the options have changed") as string,
  });
  expect((await weirRun(args)).code).toBe(0);
  expect([...(await logged(source)).keys()].map((id) => id.slice(32)).toSorted()).toEqual(["-1", "-2", "-3"]);
});

test("prints one message for all rows that are too old, and still shows other rejections", async () => {
  write("sales.csv", `Sold at\n${"2001-01-01 00:00Z\n".repeat(8)}2999-01-01 00:00Z\n`);
  const { stdout, stderr } = await weirRun(["send", "sales.csv", ...ROWS, "--source", "/cli/old"]);
  expect(stdout).toMatch(/^0 events acknowledged, 9 refused/);
  expect(stderr.match(/WEIR_TIME_\w+/g)?.toSorted()).toEqual(["WEIR_TIME_AHEAD", "WEIR_TIME_BEHIND"]);
  expect(stderr.match(/refused:/g)).toHaveLength(2);
});

test("numbers the refused file of a refused file", async () => {
  write("orders.refused.ndjson", "{}\n");
  expect((await weirRun(["send", "orders.refused.ndjson"])).code).toBe(1);
  expect((await weirRun(["send", "orders.refused-2.ndjson"])).code).toBe(1);
  const names = ["orders.refused-2.ndjson", "orders.refused-3.ndjson", "orders.refused.ndjson"];
  expect(readdirSync(folder).toSorted()).toEqual(names);
  expect(read("orders.refused.ndjson")).toBe("{}\n");
});

test("keeps the refused files of earlier runs, and names them once nothing is refused", async () => {
  write("orders.refused.ndjson", "first");
  write("orders.refused-2.ndjson", "second");
  write("orders.ndjson", line("/cli/corrected", 1));
  expect(await weirRun(["send", "orders.ndjson"])).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/ orders\.refused\.ndjson, orders\.refused-2\.ndjson\n$/) as string,
  });
  expect([read("orders.refused.ndjson"), read("orders.refused-2.ndjson")]).toEqual(["first", "second"]);
});

test("stops immediately if the token lacks the scope, without writing a refused file", async () => {
  write(
    "orders.ndjson",
    Array.from({ length: 500 }, (_, number) => line("/cli/read-only", number)).join("\n"),
  );
  const readOnly = await weir.token({ scope: "events.read" });
  const { code, stderr } = await weirRun(["send", "orders.ndjson"], { WEIR_TOKEN: readOnly });
  expect(stderr).toMatch(/^Interrupted: .*events\.write/);
  expect(code).toBe(3);
  expect(readdirSync(folder)).toEqual(["orders.ndjson"]);
});

test("refuses a record whose source the token does not allow, and sends the others", async () => {
  write(
    "orders.ndjson",
    ["/cli/own", "/cli/other", "/cli/own"].map((source, at) => line(source, at)).join("\n"),
  );
  const WEIR_TOKEN = await weir.token({ scope: "events.write:/cli/own" });
  expect(await weirRun(["send", "orders.ndjson"], { WEIR_TOKEN })).toMatchObject({ code: 1 });
  expect(read("orders.refused.ndjson")).toMatch(/^.*SOURCE_NOT_ALLOWED.*\n$/);
  expect([...(await logged("/cli/own")).keys()].toSorted()).toEqual(["0", "2"]);
});

test("generate sends the requested number and types of events", async () => {
  const type = `com.example.${randomUUID()}`;
  const { code, stdout, stderr } = await weirRun([
    "generate",
    "--rate",
    "500",
    "--count",
    "250",
    "--types",
    type,
  ]);
  expect(stderr).toBe("");
  expect(stdout).toMatch(
    /^250 events acknowledged, 0 refused, [\d,]+\/s, median [\d,]+ ms, 99 % within [\d,]+ ms\n$/,
  );
  expect(code).toBe(0);
  expect(await numberOf(type)).toBe(250);
});

test("generate respects --rate and --duration, and otherwise runs until it is stopped", async () => {
  const timed = await weirRun(["generate", "--rate", "200", "--duration", "1s"]);
  const [, made = ""] = /^(\d+) events/.exec(timed.stdout) ?? [];
  expect(Number(made)).toBeGreaterThan(0);
  expect(Number(made)).toBeLessThanOrEqual(201);
  const type = `com.example.${randomUUID()}`;
  const endless = startCommand(["generate", "--rate", "100", "--types", type], { cwd: folder, env });
  await expect.poll(() => numberOf(type)).toBeGreaterThan(0);
  endless.kill("SIGINT");
  expect(await endless.ended).toMatchObject({ code: 0, stderr: "" });
});
