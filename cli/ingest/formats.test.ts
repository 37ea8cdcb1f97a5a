import { Readable } from "node:stream";
import { describe, expect, test } from "vitest";
import { attributeOf, dataOf } from "../../sdk/index.ts";
import { toRfc3339 } from "./time.ts";
import { type InputRecord } from "./record.ts";
import { type ReadOptions, readRecords } from "./records.ts";

const TIME = new Date().toISOString();

/** Returns "id time data" for each event, and the reason for each other record. */
async function read(name: string, input: string | Buffer, options: ReadOptions = {}): Promise<string[]> {
  const bytes = Buffer.from(input);
  const results: string[][] = [];
  for (const chunks of [[bytes], [...bytes].map((byte) => Buffer.of(byte))]) {
    const found: string[] = [];
    for await (const record of readRecords(Readable.from(chunks), name, options, () => {})) {
      const { event, violations } = record.parse();
      const data = Buffer.from(dataOf(event) ?? []).toString();
      found.push(
        event ? `${event.id} ${attributeOf(event, "time")} ${data}` : `! ${violations[0]?.description}`,
      );
    }
    results.push(found);
  }
  expect(results[1]).toEqual(results[0]);
  return results[0]!;
}

const rejected = (text = ""): unknown => expect.stringMatching(new RegExp(`^! .*${text}`));
const utf16 = (text: string): Buffer => Buffer.from(`\ufeff${text}`, "utf16le");

describe("CSV", () => {
  const time = `${TIME.slice(0, 19)}+00:00`;
  const clean = `id,source,type,time,data\n1,/s,t,${time},grün\n2,/s,t,${time},"a ""b"""\n`;
  const wanted = [`1 ${time} grün`, `2 ${time} a "b"`];

  test.each<[string, string | Buffer]>([
    ["semicolons", clean.replaceAll(",", ";")],
    ["tabs", clean.replaceAll(",", "\t")],
    ["vertical bars", clean.replaceAll(",", "|")],
    ["spaces after commas", clean.replaceAll(",", ", ")],
    ["a header in any case", clean.replace("id,source,type,time", '"ID",Source,Type ,TIME')],
    ["a title", `sep=,\nOrders; "all",,\nSource,CRM\n,,,\n\n${clean}`],
    ["empty rows", clean.replaceAll("\n", '\n,,,\n \n"",""\n')],
    ["empty columns", clean.replaceAll(/^.+$/gm, ",$&,,")],
    ["CRLF", clean.replaceAll("\n", "\r\n")],
    ["CR", clean.replaceAll("\n", "\r")],
    ["doubled carriage returns", clean.replaceAll("\n", "\r\r\n")],
    ["a byte order mark", `\ufeff${clean}`],
    ["UTF-16LE", utf16(clean)],
    ["UTF-16BE", utf16(clean).swap16()],
    ["a space in the time", clean.replaceAll(/(?<=\d)T/g, " ")],
    ["a second header", clean.replace("\n2,/s", "\n\ufeffsource,id,type,time,data\n/s,2")],
  ])("reads %s", async (_, input) => {
    expect(await read("a.csv", input)).toEqual(wanted);
  });

  test("reads a legacy encoding only if it is named", async () => {
    const input = Buffer.from(clean.replace("grün", "grün\x80"), "latin1");
    expect(await read("a.csv", input)).toEqual([rejected("--encoding"), wanted[1]]);
    expect(await read("a.csv", input, { encoding: "windows-1252" })).toEqual([`${wanted[0]}€`, wanted[1]]);
  });

  /** The attribute of a row that has this cell, or why the row is rejected. */
  async function attribute(
    name: string,
    row: Record<string, string>,
    options: ReadOptions = {},
  ): Promise<unknown> {
    const cells = { id: "1", source: "/s", type: "t", ...row };
    const quoted = Object.values(cells).map((cell) => `"${cell.replaceAll('"', '""')}"`);
    const input = Readable.from([Buffer.from(`${Object.keys(cells).join()}\n${quoted.join()}\n`)]);
    const first = await readRecords(input, "a.csv", options, () => {}).next();
    const { event, violations } = (first.value as InputRecord).parse();
    if (event === undefined) return `! ${violations[0]?.description}`;
    const data = dataOf(event);
    return name === "data" ? data && Buffer.from(data).toString() : attributeOf(event, name);
  }

  test.each<[string, string, ReadOptions, unknown]>([
    ["subject", "\\N", {}, undefined],
    ["data", "\\N", {}, undefined],
    ["id", "\\N", {}, rejected("id")],
    ["weiridempotencykey", "NULL", {}, rejected("--null 'NULL'")],
    ["weiridempotencykey", "None", {}, rejected("--null 'None'")],
    ["tenant", "null", {}, rejected("--null 'null'")],
    ["data", "NULL", {}, rejected("--null 'NULL'")],
    ["weiridempotencykey", "NULL", { null: "NULL" }, undefined],
    ["weiridempotencykey", "None", { null: "NULL" }, rejected("--null 'None'")],
    ["weiridempotencykey", "None", { null: "" }, "None"],
    ["subject", "NULL", { null: "" }, "NULL"],
    ["subject", "Null", {}, "Null"],
    ["region", "NA", {}, "NA"],
    ["data", "null", {}, "null"],
    ["id", "1.23457E+11", {}, rejected("rounded")],
    ["tenant", "1E+15", {}, rejected("rounded")],
    ["subject", "1E15", {}, "1E15"],
    ["weight", "1.5E+11", {}, "1.5E+11"],
  ])("the %s %s with the options %j gives %s", async (name, cell, options, result) => {
    expect(await attribute(name, { [name]: cell }, options)).toEqual(result);
  });

  test.each([
    [{ data: '{"n": 12345678901234567890}' }, "application/json", '{"n": 12345678901234567890}'],
    [{ data: "[1]", datacontenttype: "" }, "application/json", "[1]"],
    [{ data: " {}", datacontenttype: "text/plain" }, "text/plain", " {}"],
    [{ data: " {not json" }, undefined, " {not json"],
  ])("the cells %j have the content type %s", async (row, type, data) => {
    expect([await attribute("datacontenttype", row), await attribute("data", row)]).toEqual([type, data]);
  });

  test("reads a refused row with --null", async () => {
    const entry = { violations: [], header: "id,source,type,time,data", record: `1,/s,t,${time},NULL` };
    expect(await read("a.json", JSON.stringify(entry), { null: "NULL" })).toEqual([`1 ${time} `]);
  });

  test("rejects a value in a column without a name", async () => {
    expect(await read("a.csv", "id,source,type,\n1,/s,t,x\n")).toEqual([rejected("Column 4")]);
  });

  test("names --format when CSV is read as JSON", async () => {
    expect(await read("-", "id,source,type\n")).toEqual([rejected("--format csv")]);
  });

  test.each<[string | Buffer, string]>([
    [Buffer.from(clean, "utf16le"), "--encoding utf-16le"],
    [utf16(clean).subarray(0, -1), "not valid utf-16le"],
    ["PK\x03\x04", "workbook"],
    [Buffer.from("d0cf11e0a1b11ae1", "hex"), "workbook"],
    [Buffer.from("1f8b0808", "hex"), "compressed"],
    [Buffer.from("fffe000069000000", "hex"), "UTF-32"],
    ["1,/s,t\n", "No CSV header found"],
    ["id,source,type,extensions_json\n", "CSV from weir export"],
  ])("stops at unreadable input %#", async (input, message) => {
    await expect(read("a.csv", input)).rejects.toThrow(message);
  });

  test.each([
    ["2026-07-01 09:30:00.50+02", undefined, "2026-07-01T09:30:00.50+02:00"],
    ["2026-07-01 09:30:00 -0330", "UTC", "2026-07-01T09:30:00-03:30"],
    ["2026-07-01 09:30 UTC", undefined, "2026-07-01T09:30:00Z"],
    ["2026-07-01 09:30:00", "UTC", "2026-07-01T09:30:00+00:00"],
    ["2026-07-01 09:30:00", "-05:00", "2026-07-01T09:30:00-05:00"],
    ["2026-03-29 03:30:00", "Europe/Berlin", "2026-03-29T03:30:00+02:00"],
    ["2026-03-29 02:30:00", "Europe/Berlin", "does not exist"],
    ["2026-10-25 02:30:00", "Europe/Berlin", "occurs twice"],
    ["2026-07-01 09:30:00.1234567891", "Europe/London", "2026-07-01T09:30:00.1234567891+01:00"],
    ["2011-12-30 12:00:00", "Pacific/Apia", "does not exist"],
    ["2026-07-01 09:30:00", undefined, "--time-zone"],
    ["01/02/2026 09:30", "UTC", "not a time in a known format"],
  ])("the time %s in %s gives %s", (cell, zone, result) => {
    const converted = toRfc3339(cell, zone);
    expect(Object.values(converted)).toEqual([expect.stringContaining(result)]);
  });
});

describe("JSON", () => {
  const time = `${TIME.slice(0, 19)}Z`;
  const event = (id: string, data: unknown = '}]"{\\'): object => ({
    specversion: "1.0",
    id,
    source: "/s",
    type: "t",
    time,
    data,
  });
  const line = (id: string): string => JSON.stringify(event(id));
  const indented = (value: unknown): string => JSON.stringify(value, undefined, 2);
  const ids = async (input: string | Buffer): Promise<string> =>
    (await read("a.json", input)).map((result) => result.split(" ")[0]).join("");
  const [a, b] = [line("a"), line("b")];

  test.each<[string, string | Buffer]>([
    ["an array", `[${a},${b}]`],
    ["an indented array", indented([event("a"), event("b")]).replaceAll("\n", "\r\n")],
    ["several arrays", `[]\n[${a}][${b}]\n`],
    ["indented objects", `${indented(event("a"))}\n${indented(event("b"))}\n`],
    ["concatenated objects", `${a} ${b}`],
    ["CR", `${a}\r${b}\r`],
    ["byte order marks", `\ufeff${a}\n\ufeff${b}`],
    ["UTF-16", utf16(`[${a},${b}]`)],
  ])("reads %s", async (_, input) => {
    expect(await read("a.json", input)).toEqual(await read("a.json", `${a}\n${b}\n`));
    expect(await ids(input)).toBe("ab");
  });

  test("keeps the bytes of indented data", async () => {
    const data = '{\n "n": 12345678901234567890\n}';
    expect(await read("a.json", indented(event("a", 0)).replace('"data": 0', `"data":${data}`))).toEqual([
      `a ${time} ${data}`,
    ]);
  });

  test.each([
    ["2026-11-01 09:30:00+00:00", {}, "2026-11-01T09:30:00+00:00"],
    ["2026-11-01T09:30:00.5+0100", {}, "2026-11-01T09:30:00.5+01:00"],
    ["2026-11-01T09:30:00", { timeZone: "Europe/Berlin" }, "2026-11-01T09:30:00+01:00"],
  ])("reads the time %s, and leaves a time in the data alone", async (written, options, expected) => {
    const data = { time: written };
    const input = JSON.stringify({ data, subject: "time", ...event("a", data), time: written });
    expect(await read("a.json", input, options)).toEqual([`a ${expected} ${JSON.stringify(data)}`]);
  });

  test.each([
    [a.replace('Z"', '"'), "--time-zone"],
    ["```json", "Markdown"],
    ["1,//example.com/shop,t", "--format csv"],
    ["// exported today, by hand", "comments"],
    ["{'id': 'a', 'source': 'https://example.com'}", "double quotes"],
    ['{"source":"https://example.com","data":{"n":-Infinity}}', "NaN or Infinity"],
    ['{"id":"NaN",}', "comma"],
    ['{"id":"NaN // ,}" 1}', "unexpected character"],
  ])("names the cause in %s", async (input, cause) => {
    expect(await read("a.json", `${input}\n${b}`)).toEqual([rejected(cause), expect.stringMatching(/^b /)]);
  });

  test("a line that is cut anywhere affects no other line", async () => {
    const whole = JSON.stringify(event("x", [{ n: 1 }, 2]));
    for (let length = 1; length < whole.length; length++)
      expect(await ids(`${whole.slice(0, length)}\n${a}\n${b}`)).toBe("!ab");
  });

  test.each([
    ["a log line", `[INFO] started\n${a}`, "!a"],
    ["an array that ends early", `[${a},${b}`, "ab!"],
    ["an invalid element", `[${a},{"id":},${b}]`, "a!b"],
    ["a stray brace", `${a},"subject":"s"}\n${b}`, "!b"],
    ["a stray brace in an array", `[\n${a},"subject":"s"},\n${b}\n]`, "!b"],
    [
      "an event inside a malformed one",
      indented([event("x", [event("y")]), event("b")]).replace('"x"', '"x'),
      "!b",
    ],
  ])("rejects %s", async (_, input, result) => {
    expect(await ids(input)).toBe(result);
  });

  test("reads the records inside a refused file", async () => {
    const entry = { line: 2, reason: "MALFORMED", message: "", violations: [] };
    const row = { ...entry, header: "ID;source;type;time", record: `b;/s;t;${time}` };
    const binary = { ...entry, record_base64: "/w==" };
    expect(await ids([{ ...entry, record: a }, row, binary].map(indented).join("\n"))).toBe("ab!");
  });
});
