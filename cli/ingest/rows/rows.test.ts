import { Readable } from "node:stream";
import { describe, expect, test } from "vitest";

import { attributeOf, dataOf } from "../../../sdk/index.ts";
import { createChecker } from "../checker.ts";
import { type ReadOptions, readRecords } from "../records.ts";
import { createRowIds } from "./ids.ts";
import { toJsonNumber } from "./number.ts";
import { rowOptionsOf } from "./options.ts";
import { readTime } from "./time.ts";
import { type Notation } from "../reading-options.ts";

const ROWS: ReadOptions = { rowsAsData: true, source: "/s", type: "t", timeFrom: "Sold at" };
const AT = "2026-11-01T09:30:00Z";

type Result = Partial<Record<"id" | "time" | "subject" | "level" | "data" | "refused", string | undefined>>;

async function read(
  name: string,
  input: string | Buffer,
  options: ReadOptions = ROWS,
  print: (message: string) => void = () => {},
): Promise<Result[]> {
  const checker = createChecker(print);
  const results: Result[] = [];
  for await (const record of readRecords(Readable.from([Buffer.from(input)]), name, options, () => {})) {
    const checked = checker.check(record);
    if ("rejection" in checked) {
      results.push({ refused: checked.rejection.message });
      continue;
    }
    const { event } = checked;
    results.push({
      id: event.id,
      time: attributeOf(event, "time"),
      subject: attributeOf(event, "subject"),
      level: attributeOf(event, "severitytext"),
      data: Buffer.from(dataOf(event)!).toString(),
    });
  }
  return results;
}

const idsOf = (results: readonly Result[]): unknown[] => results.map(({ id }) => id);
const refused = (text: string): Result => ({ refused: expect.stringContaining(text) as string });

describe("a table", () => {
  const options = { ...ROWS, numbers: ["Total"] };
  const clean = `Sold at,Code,Total\n${AT},007,12345678901234567890.10\n${AT},grün,\n${AT},grün,\n`;

  test("keeps text as text and numbers exact, and numbers its equal rows", async () => {
    const results = await read("a.csv", clean, options);
    expect(results.map(({ data }) => data)).toEqual([
      `{"Sold at":"${AT}","Code":"007","Total":12345678901234567890.10}`,
      `{"Sold at":"${AT}","Code":"grün"}`,
      `{"Sold at":"${AT}","Code":"grün"}`,
    ]);
    // If these ids changed, a file that an earlier release sent would be stored again.
    expect(idsOf(results)).toEqual([
      "73b9cd632992998b565f6aa0cdf05a41-1",
      "176e13bd87d63599f7367f3a369dc95c-1",
      "176e13bd87d63599f7367f3a369dc95c-2",
    ]);
  });

  test.each<[string, string | Buffer]>([
    ["semicolons", clean.replaceAll(",", ";")],
    ["tabs", clean.replaceAll(",", "\t")],
    ["spaces after commas", clean.replaceAll(",", ", ")],
    ["quotes and a byte order mark", `\ufeff${clean.replaceAll(/[^,\n]+/g, '"$&"')}`],
    ["CRLF in UTF-16", Buffer.from(`\ufeff${clean.replaceAll("\n", "\r\n")}`, "utf16le")],
    ["a title and empty rows", `sep=,\nSales, all\n\n${clean.replaceAll("\n", "\n,,\n")}`],
    ["empty columns", clean.replaceAll("\n", ",,\n")],
    ["\\N", clean.replaceAll(",\n", ",\\N\n")],
    [
      "a second header",
      clean.replace(`${AT},grün,\n${AT},grün,`, `Code,Total,Sold at\ngrün,,${AT}\ngrün,,${AT}`),
    ],
  ])("gives the same events with %s", async (_, input) => {
    const byValue = ({ data, ...rest }: Result): object => ({ ...rest, data: JSON.parse(data!) as unknown });
    const expected = await read("a.csv", clean, options);
    expect((await read("a.csv", input, options)).map(byValue)).toEqual(expected.map(byValue));
  });

  test("has the same ids without --numbers, and other ids for another type", async () => {
    const ids = idsOf(await read("a.csv", clean, options));
    expect(idsOf(await read("a.csv", clean))).toEqual(ids);
    expect(ids).not.toContain((await read("a.csv", clean, { ...options, type: "other" }))[0]?.id);
  });

  test("keeps a column without a name, and a cell that equals a column's name", async () => {
    expect(await read("a.csv", `,Sold at,__proto__\n0,${AT},Sold at\n`)).toMatchObject([
      { data: `{"column1":"0","Sold at":"${AT}","__proto__":"Sold at"}` },
    ]);
  });

  test("takes ids and subjects from columns, and refuses doubtful ones", async () => {
    const rows = ["1,ann", "2,", ",bob", "1,eve", "1.2E+11,ann", "3,NULL", "4"].map(
      (row) => `${AT},${row}\n`,
    );
    const named = { ...ROWS, idFrom: "No", subjectFrom: "Who" };
    expect(await read("a.csv", `Sold at,No,Who\n${rows.join("")},5,ann\n`, named)).toMatchObject([
      { id: "1", subject: "ann" },
      { id: "2", subject: undefined },
      refused("No: The row has no id"),
      refused("An earlier record"),
      refused("rounded"),
      refused("--null"),
      refused("2 cells"),
      refused("Sold at: The row has no time"),
    ]);
  });

  test.each<[string | Buffer, ReadOptions, string]>([
    ["sold at,Total\n", ROWS, 'the column "Sold at" that --time-from names'],
    ["Sold at,Sum\n", options, 'no column "Total". Its header is "Sold at,Sum"'],
    [clean, { ...ROWS, severityFrom: "Level" }, 'no column "Level"'],
    [clean, { ...ROWS, severityFrom: "" }, "need the name of a column"],
    [clean, { severityFrom: "Code" }, "need --rows-as-data"],
    ["Sold at,A,A\n", ROWS, '"A" twice'],
    ['Sold at,"Net\ntotal"\n', ROWS, "line break"],
    [Buffer.from("Sold at,Stück\n", "latin1"), ROWS, "--encoding"],
    [clean, { rowsAsData: true, source: "/s" }, "needs --source, --type and --time-from"],
    [clean, { ...ROWS, source: "my shop" }, "--source: "],
    [clean, { source: "/s" }, "need --rows-as-data"],
    [clean, {}, "add --rows-as-data"],
    ["id,type,Sold at\n", {}, "add --rows-as-data"],
  ])("stops at the header or options of case %#", async (input, given, message) => {
    await expect(read("a.csv", input, given)).rejects.toThrow(message);
  });
});

describe("a log", () => {
  const options = { ...ROWS, timeFrom: "meta.ts" };
  const line = '{"meta": {"ts": 1793525400123456789}, "user.id": 12345678901234567891, "n": 1.0}';

  test("is sent byte for byte, with exact values from nested fields", async () => {
    const named = { ...options, idFrom: "user.id", subjectFrom: "n" };
    expect(await read("a.log", `\ufeff${line}\r\n`, named)).toMatchObject([
      { id: "12345678901234567891", time: "2026-11-01T09:30:00.123456789Z", data: line },
    ]);
  });

  test("numbers the objects that have equal values", async () => {
    const respelt = '{\n "n": 1,\n "user.id": 12345678901234567891,\n "meta": {"ts": 1793525400123456789}\n}';
    const ids = idsOf(await read("a.json", `[${line},${line.replace("891", "892")},${respelt}]`, options));
    expect(ids).toEqual([
      "97b1dd07f475b867a614916a4f93f968-1",
      "f59aa982494a18a514fa75ad0c8dfe6f-1",
      "97b1dd07f475b867a614916a4f93f968-2",
    ]);
  });

  test.each([
    ['{"ts": 1, "level": 2}', "meta.ts: The object has no such field. It has: ts, level."],
    ['{"meta": {"ts": null}}', "has no time"],
    ['{"meta": {"ts": {"$date": 1}}}', "meta.ts.NAME"],
    ['{"meta": NaN}', "NaN"],
    ["Sold at,Total", "--format csv"],
    ["17", "not a JSON object"],
  ])("refuses %s", async (input, message) => {
    expect(await read("a.json", input, options)).toEqual([refused(message)]);
  });

  test("is not taken for a refused file because of its field names", async () => {
    const data = `{"Sold at":"${AT}","record":"r","violations":[]}`;
    expect(await read("a.json", data)).toMatchObject([{ data }]);
  });

  test("stops at --numbers, which would have no effect", async () => {
    await expect(read("a.json", line, { ...options, numbers: ["n"] })).rejects.toThrow("only for tables");
  });
});

describe("--severity-from", () => {
  const options = { ...ROWS, severityFrom: "level" };
  const logOf = (levels: readonly unknown[]): string =>
    levels.map((level) => JSON.stringify({ "Sold at": AT, level })).join("\n");

  test("takes a level's name from a log or a table, and refuses a number", async () => {
    const levels = ["WARNING", "info ", "SUCCESS", undefined, 30];
    const expected = [
      { level: "WARNING" },
      { level: "info" },
      { level: "SUCCESS" },
      { level: undefined, time: AT },
      refused("level: The level is a number"),
    ];
    expect(await read("a.json", logOf(levels), options)).toMatchObject(expected);
    const rows = levels.map((level) => `${AT},${String(level ?? "")}\n`);
    expect(await read("a.csv", `Sold at,level\n${rows.join("")}`, options)).toMatchObject(expected);
  });

  test("warns once of each unknown level, and once of rows without a level", async () => {
    const messages: string[] = [];
    const log = logOf(["WARNING", "SUCCESS", "SUCCESS", undefined, null, "silly"]);
    await read("a.json", log, options, (message) => messages.push(message));
    expect(messages.filter((message) => message.includes("no severity"))).toEqual([
      expect.stringContaining(':2: warning: Weir does not know the level "SUCCESS"'),
      expect.stringContaining(":4: warning: This row has no level"),
      expect.stringContaining(':6: warning: Weir does not know the level "silly"'),
    ]);
  });

  test("is among the options that are saved, and applies to a refused row", async () => {
    const row = { id: "kept-1", options: rowOptionsOf(options) };
    const entry = { line: 1, reason: "", message: "", violations: [], record: logOf(["ERROR"]), row };
    expect(await read("a.refused.ndjson", JSON.stringify(entry), {})).toMatchObject([
      { id: "kept-1", level: "ERROR" },
    ]);
  });
});

test("without the flag, the refusal of an ordinary row names it, and that of a faulty event does not", async () => {
  const advice = [refused("add --rows-as-data")];
  expect(await read("a.json", '{"time": "2026-11-01 09:30", "msg": "hi"}', {})).toEqual(advice);
  expect(await read("a.csv", `id,type,time\n1,t,${AT}\n`, {})).toEqual(advice);
  expect(await read("a.json", '{"specversion": "1.0"}', {})).not.toEqual(advice);
  expect(await read("a.csv", "id,source,type\n1,,t\n", {})).not.toEqual(advice);
});

test("a refused row keeps its id and options, and takes the notation from the command line", async () => {
  const options = { source: "/s", type: "t", timeFrom: "Sold at", numbers: ["Stück"] };
  const entry = {
    line: 2,
    reason: "",
    message: "",
    violations: [],
    header: "Sold at;Stück",
    record: `${AT};1,5`,
  };
  const input = JSON.stringify({ ...entry, row: { id: "kept-2", options } });
  const expected = [{ id: "kept-2", data: `{"Sold at":"${AT}","Stück":1.5}` }];
  const name = "a.refused.ndjson";
  expect(await read(name, input, { decimalMark: "comma" })).toMatchObject(expected);
  const original = {
    ...ROWS,
    ...options,
    decimalMark: "comma",
    format: "csv",
    encoding: "windows-1252",
  } as const;
  expect(await read(name, input, original)).toMatchObject(expected);
  expect(await read(name, input.replace('["Stück"]', "7"), {})).toEqual([refused('The options in "row"')]);
});

test("equal rows are counted however far apart they are", () => {
  using ids = createRowIds();
  const first = ids.next("t", "first");
  for (let row = 0; row < 20_000; row++) ids.next("t", String(row));
  expect(ids.next("t", "first")).toBe(first.replace(/1$/, "2"));
});

const UTC = { timeZone: "UTC" };

test.each<[string, Notation, string]>([
  ["1793525400", {}, AT],
  ["1793525400.25", {}, "2026-11-01T09:30:00.25Z"],
  ["1793525400250", { timeZone: "Asia/Tokyo" }, "2026-11-01T09:30:00.25Z"],
  ["1793525400000001", {}, "2026-11-01T09:30:00.000001Z"],
  ["1.7935254e+09", {}, AT],
  ["1.79353E+12", {}, "rounded"],
  ["46327.4", {}, "format the column as a date"],
  ["20261101093000", {}, "not a Unix time"],
  ["2026-11-01 09:30:00,123", { timeZone: "Europe/Berlin" }, "2026-11-01T09:30:00.123+01:00"],
  ["2026/11/1 9:30", UTC, "2026-11-01T09:30:00+00:00"],
  ["2026-11-01 09:30:00.5 +0100 CET", {}, "2026-11-01T09:30:00.5+01:00"],
  ["01/Nov/2026:09:30:00 -0700", {}, "2026-11-01T09:30:00-07:00"],
  ["Sun, 01 Nov 2026 09:30:00 GMT", {}, AT],
  ["November 1, 2026 12:30\u202fAM", UTC, "2026-11-01T00:30:00+00:00"],
  ["01/02/2026 12:30:00 PM", { ...UTC, dateOrder: "mdy" }, "2026-01-02T12:30:00+00:00"],
  ["1.2.26 21:30", { ...UTC, dateOrder: "dmy" }, "2026-02-01T21:30:00+00:00"],
  ["01/02/2026 09:30", UTC, "--date-order"],
  ["13/02/2026", { ...UTC, dateOrder: "mdy" }, "not a valid date"],
  ["2026-02-30", UTC, "not a valid date"],
  ["2026-09-06", { timeZone: "America/Santiago" }, "2026-09-06T01:00:00-03:00"],
  ["1 Nov 2026", {}, '"1 Nov 2026" has no time zone'],
  ["2026-11-01 01:30", { timeZone: "America/New_York" }, "occurs twice"],
  ["Nov 1 23:10:00", UTC, "not a time in a known format"],
  ["2026-11-01 09:30 EST", UTC, "not a time in a known format"],
  ["2026-11-01 09:30:00 5", UTC, "not a time in a known format"],
])("the time %s with %j gives %s", (cell, notation, result) => {
  expect(Object.values(readTime(cell, notation))).toEqual([expect.stringContaining(result)]);
});

test.each<[string, Notation["decimalMark"], string, string | RegExp]>([
  [" +007.50 ", undefined, ",", "7.50"],
  ["-.5", undefined, ",", "-0.5"],
  ["1e-7", undefined, ",", "1e-7"],
  ["1.234", undefined, ",", "1.234"],
  ["1.234", undefined, ";", /--decimal-mark/],
  ["1,234", undefined, ",", /--decimal-mark/],
  ["1.234", "point", ";", "1.234"],
  ["1.234", "comma", ";", "1234"],
  ["-1\u00a0234,50", "comma", ";", "-1234.50"],
  ["1,23,456.70", "point", ",", "123456.70"],
  ["12,50", "point", ",", /not a number with a decimal point/],
  ["0.125", "comma", ";", /not a number with a decimal comma/],
  ["$5", undefined, ",", /currency/],
  ["NaN", undefined, ",", /--null/],
  ["-", undefined, ",", /--null/],
])("the number %j with the mark %s and the delimiter %s gives %s", (cell, mark, delimiter, result) => {
  const refusal = { error: expect.stringMatching(result) as string };
  expect(toJsonNumber(cell, mark, delimiter)).toEqual(
    typeof result === "string" ? { number: result } : refusal,
  );
});
