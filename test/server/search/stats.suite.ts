import { stripVTControlCharacters } from "node:util";
import { beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";

import { toErased } from "#core/erasures/erased.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { transaction } from "#postgres/db/tx.ts";

import { createWeirClient, type Stats, type StatsQuery, type WeirClient } from "../../../sdk/index.ts";
import { runWithEnv } from "../../support/cli/command.ts";
import { type EventSketch, openDatabase, sketchEvent } from "../../support/postgres/fixture.ts";
import { startFaultProxy } from "../../support/sdk/fault-proxy.ts";
import { type Weir } from "../../support/weir.ts";

const SINCE = "2026-11-22T00:00:00Z";
const RANGE = `time >= "${SINCE}"`;
const HOSTILE = "=1+1,\u001b[2J\u009b\u202e";

const NUMBERS = ["7", '"7"', "7.50", '"-2e1"', "12345678901234567891"];
const NOT_NUMBERS = [
  '"007"',
  '"+5"',
  '"1,000"',
  '" 1"',
  '""',
  '"1e1000"',
  `"1.${"0".repeat(99)}"`,
  '"a*"',
  '"ab"',
];
const OTHER_VALUES = ["null", '"null"', "true", '"true"', "[1]", '{"v": 1}', '"{…}"'];

let offset = 0n;
const event = (source: string, data: string, rest: Partial<EventSketch> = {}) =>
  sketchEvent({
    source,
    type: "refund",
    time: "2026-11-22T23:30:00Z",
    data: new TextEncoder().encode(data),
    partition: 2,
    offset: (offset += 1n),
    ...rest,
  });

const EVENTS = [
  ...[...NUMBERS, ...NOT_NUMBERS, ...OTHER_VALUES].map((value) => event("/values", `{"v": ${value}}`)),
  event("/values", "v=0.25", { datacontenttype: "application/x-www-form-urlencoded" }),
  event("/values", '\ufeff{"v": 1, "v": 2}', {
    subject: "s",
    extensions: new Map([["severitytext", "WARN2"]]),
  }),
  event("/values", '{"v": 100}', { datacontenttype: "text/plain", time: undefined }),
  event("/values", '{"v": 100, "w": 1e401}', { extensions: new Map([["n", "1.5"]]) }),
  event("/values", '{"v": 100'),

  event("/refunds", '{"amount": 1200.5, "currency": "EUR"}'),
  event("/refunds", '{"amount": "0.25", "currency": "EUR"}'),
  event("/refunds", JSON.stringify({ amount: -3, currency: HOSTILE })),
  event("/refunds", '{"amount": "n/a"}', { type: "other" }),

  ...['{"note": ""}', '{"note": ""}', "{}"].map((data) => event("/notes", data)),

  event("/sensors", '{"celsius": 20}', { subject: "a", time: "2026-11-22T10:00:30Z" }),
  event("/sensors", '{"celsius": 1,\n "id": 12345678901234567891}', {
    subject: "a",
    time: "2026-11-22T11:05:00Z",
  }),
  event("/sensors", '{"celsius": -0.5}', { subject: "a", time: "2026-11-22T10:01:00Z" }),
  event("/sensors", "=A1\u001b[2J", {
    subject: "b",
    time: "2026-11-22T10:00:00Z",
    datacontenttype: "text/plain",
  }),

  event("/orders", '{"lines": [{"sku": "cola", "cents": 100}, {"sku": "chips", "cents": 500}]}'),
  event("/orders", '{"lines": [{"sku": "cola", "cents": 100}, {"sku": "cola", "cents": 50}]}'),

  event("/erased", '{"amount": 1, "currency": "EUR"}'),
  toErased(event("/erased", '{"amount": 2, "currency": "EUR"}'), Date.now()),
];

function setTimeZone(zone: string): void {
  vi.stubEnv("TZ", zone);
  onTestFinished(() => void vi.unstubAllEnvs());
}

/**
 * The tests of `weir.stats` and `weir stats`, for a Weir that allows one export at a time. It has 300 large events from
 * /big, and none from before 20 November 2026.
 */
export function describeStats(weirOf: () => Weir, untilFree: () => Promise<void>): void {
  let token: string;
  let client: WeirClient;
  const run = (...args: string[]) =>
    runWithEnv({ WEIR_URL: weirOf().baseUrl, WEIR_TOKEN: token }, ["stats", ...args]);
  const idsOf = async (filter: string): Promise<string[]> =>
    (await Array.fromAsync(client.list({ filter }))).map(({ id }) => id);

  describe("stats", () => {
    beforeAll(async () => {
      await using database = openDatabase(weirOf().databaseUrl);
      await transaction(database, (tx) => insertEvents(tx, EVENTS));
      // The server looks for erased events only if something was ever erased.
      await database.pool
        .query(`insert into admin.erased_item (erasure, time, erased_at, name_hash, is_timeless, name, erased_by)
        values (0, now(), now(), gen_random_uuid(), false, 'events/erased', 'test')`);
      token = await weirOf().token({ scope: "events.read" });
      client = createWeirClient({ baseUrl: weirOf().baseUrl, token });
    });

    test("sums the values that number() reads, and counts the others", async () => {
      const filter = `source = /values ${RANGE}`;
      const stats = await client.stats({ filter, sum: "data.v" });
      expect(stats).toMatchObject({ count: 26, sum: "12345678901234567894.75", complete: false });
      const isNumber = "(number(data.v) >= 0 OR number(data.v) < 0)";
      expect(stats.missing).toBe((await idsOf(`${filter} NOT data.v:*`)).length);
      expect(stats.notNumbers).toBe((await idsOf(`${filter} data.v:* NOT ${isNumber}`)).length);
      expect(await client.stats({ filter: `${filter} ${isNumber}`, sum: "data.v" })).toMatchObject({
        sum: stats.sum,
        complete: true,
      });
      expect(await client.stats({ filter, sum: "ext.n" })).toMatchObject({ sum: "1.5", missing: 25 });
    });

    test.each([[["data.v"]], [["day", "severity", "subject"]], [["ext.subject", "ext.n", "principal"]]])(
      "each group by %j has a filter that finds exactly its events",
      async (by) => {
        const { groups, count } = await client.stats({ filter: "source = /values", by });
        const found = [];
        for (const group of groups) found.push(await idsOf(`source = /values AND ${group.filter!}`));
        expect(found.map((ids) => ids.length)).toEqual(groups.map((group) => group.count));
        expect(new Set(found.flat()).size).toBe(count);
      },
    );

    test("gives the revenue by product, with a filter for each product's orders", async () => {
      const filter = `source = /orders ${RANGE}`;
      const stats = await client.stats({ filter, by: ["data.lines[*].sku"], sum: "data.lines[*].cents" });
      expect(stats).toMatchObject({
        count: 2,
        sum: "750",
        groups: [
          { key: ["chips"], count: 1, sum: "500" },
          { key: ["cola"], count: 2, sum: "250" },
        ],
      });
      for (const group of stats.groups)
        expect(await idsOf(`${filter} ${group.filter!}`)).toHaveLength(group.count);
    });

    test("the command refuses to sum all the lines of one product's orders, and says what to add for that product", async () => {
      const args = ["data.lines[*].sku = cola", "--sum", "data.lines[*].cents"];
      const { code, stderr } = await run(...args);
      expect(code).toBe(2);
      const { stdout } = await run(...args, "--by", /add --by '(.+)'/.exec(stderr)![1]!);
      expect(stdout).toMatch(/^cola +2 +250$/m);
      expect(stdout).not.toMatch(/chips|750/);
    });

    test("the command says how to leave out the lines without a field of the product", async () => {
      const { code, stdout } = await run("source = /orders", "--sum", "data.lines[*].tax");
      expect(code).toBe(4);
      expect(stdout).toContain("add data.lines[*].tax:* to the filter");
    });

    test.each([
      ["source = /erased", { erased: 1, possiblyErased: 0, missing: 0, complete: false }],
      ["source = /erased data.currency = EUR", { erased: 0, possiblyErased: 1, complete: false }],
      ["source = /erased data.currency != USD", { erased: 1, possiblyErased: 0, complete: false }],
      ["source = /erased (type = other OR EUR)", { erased: 0, possiblyErased: 1, complete: false }],
      ["NOT (source != /erased OR NOT data.amount > 0)", { possiblyErased: 1, complete: false }],
      ["source = /erased NOT (type = refund NOT data.amount > 0)", { possiblyErased: 1, complete: false }],
      ["source = /refunds data.currency = EUR", { sum: "1200.75", possiblyErased: 0, complete: true }],
    ])("says what erasure may have taken from %s", async (filter, expected) => {
      const stats = await client.stats({ filter: `${filter} ${RANGE}`, sum: "data.amount" });
      expect(stats).toMatchObject({ sum: "1", ...expected });
    });

    test.each([
      [["type", "day"], true],
      [["subject"], false],
    ])("a count by %j with an erased event is complete: %s", async (by, complete) => {
      const stats = await client.stats({ filter: `source = /erased ${RANGE}`, by });
      expect(stats).toMatchObject({ count: 2, erased: 1, complete });
    });

    test.each([
      ["Pacific/Kiritimati", "Pacific/Kiritimati", "2026-11-23", "2026-11-24"],
      ["America/Los_Angeles", "America/Los_Angeles", "2026-11-22", "2026-11-23"],
      ["UTC0", "UTC0", "2026-11-22", "2026-11-23"],
      ["GMT+1", "GMT+1", "2026-11-22", "2026-11-23"],
      [":/usr/share/zoneinfo/Asia/Tokyo", "Asia/Tokyo", "2026-11-23", "2026-11-24"],
      ["JST-9", "JST-9", "2026-11-23", "2026-11-24"],
      ["", "UTC", "2026-11-22", "2026-11-23"],
    ])("with TZ=%s, the command reads dates in that zone and names it", async (zone, name, day, nextDay) => {
      setTimeZone(zone);
      const args = ["source = /refunds", "--since", day, "--until", nextDay, "--by", "day"];
      expect((await run(...args)).stdout).toContain(
        `4 events in 1 group.\nDates are in the time zone ${name}.`,
      );
      expect((await run(...args, "--format", "csv")).stdout).toContain(
        `,time_zone\r\n${day},4,0,true,${name}`,
      );
    });

    test.each(["--by=day", "--since=2026-11-22"])(
      "the command rejects a misspelt TZ with %s",
      async (flag) => {
        setTimeZone("Europe/Copenhagn");
        const { code, stderr } = await run("source = /refunds", flag);
        expect([code, stderr]).toEqual([2, expect.stringContaining('Unknown time zone "Europe/Copenhagn"')]);
      },
    );

    test.each(["--by=day", "--since=2026-11-22"])(
      "the command rejects an abbreviation in TZ with %s",
      async (flag) => {
        setTimeZone("BST");
        const { code, stderr } = await run("source = /refunds", flag);
        expect([code, stderr]).toEqual([2, expect.stringContaining('Unknown time zone "BST"')]);
      },
    );

    test("--time-zone replaces TZ for periods, and for the dates before it", async () => {
      setTimeZone("Europe/Copenhagn");
      const args = [
        "--since=2026-11-23",
        "--until=2026-11-24",
        "--by=day",
        "--time-zone=Asia/Tokyo",
        "--json",
      ];
      expect(JSON.parse((await run("source = /refunds", ...args)).stdout)).toMatchObject({
        timeZone: "Asia/Tokyo",
        groups: [{ key: ["2026-11-23"], count: 4 }],
      });
    });

    test("the command rejects a POSIX rule in TZ that Node.js would read as UTC", async () => {
      setTimeZone("CET-1CEST");
      expect((await run("source = /refunds", "--by=day")).stderr).toContain('Unknown time zone "CET-1CEST"');
    });

    test("the command warns of a field to group by that no event has", async () => {
      const { stderr } = await run("source = /refunds", "--since", SINCE, "--by", "data.curency");
      expect(stderr).toContain("No matching event has a value in data.curency.");
    });

    test("the command warns of a field's name that it took as the filter", async () => {
      expect((await run("--by", "type", "source")).stderr).toContain("write --by source.");
      expect((await run("--latest", "day")).stderr).toContain("write --by day.");
      for (const filter of ['"source"', "refund", "source = /refunds", "data.amount > 1"])
        expect((await run(filter)).stderr).toBe("");
    });

    test("in the command's JSON, a group's filter selects its events by itself", async () => {
      const filter = "source = /refunds OR source = /notes";
      const { groups } = JSON.parse((await run(filter, "--by", "data.none", "--json")).stdout) as Stats;
      expect(groups).toHaveLength(1);
      expect(await idsOf(groups[0]!.filter!)).toEqual(await idsOf(filter));
    });

    test("the command's CSV tells an empty key from a missing one", async () => {
      const { stdout } = await run("source = /notes", "--by", "data.note", "--format", "csv");
      expect(stdout.split("\r\n").slice(1)).toEqual(['"",2,0,true', ",1,0,true", ""]);
    });

    test("is complete from any start, while retention has removed nothing", async () => {
      for (const bound of ["", 'time >= "2020-01-01T00:00:00Z"'])
        expect(await client.stats({ filter: `source = /refunds ${bound}` })).toMatchObject({
          count: 4,
          keptSince: undefined,
          complete: true,
        });
    });

    test.each([
      ["hour", ["2026-11-22T15:00:00+05:30", "2026-11-22T16:00:00+05:30"]],
      ["minute", ["2026-11-22T15:30:00+05:30", "2026-11-22T15:31:00+05:30", "2026-11-22T16:35:00+05:30"]],
    ])("groups by %s in a time zone", async (unit, keys) => {
      const stats = await client.stats({ filter: "source = /sensors", by: [unit], timeZone: "Asia/Kolkata" });
      expect([stats.timeZone, ...stats.groups.flatMap(({ key }) => key)]).toEqual(["Asia/Kolkata", ...keys]);
    });

    test("the command prints averages, extremes and latest events", async () => {
      const measures = ["avg", "min", "max"].map((name) => `--${name}=data.celsius`);
      const args = ["source = /sensors", "--by=subject", ...measures, "--latest"];
      const data = '{"celsius": 1,\n "id": 12345678901234567891}';
      const { groups } = JSON.parse((await run(...args, "--json")).stdout) as Stats;
      expect(groups).toMatchObject([
        {
          avg: "6.8333333333333333333",
          min: "-0.5",
          max: "20",
          latest: { data: { celsius: 1 }, dataJson: data },
        },
        { missing: 1, latest: { subject: "b" } },
      ]);
      expect((await run(...args)).stdout.split("\n").slice(0, 3)).toEqual([
        "subject  EVENTS  AVERAGE  MINIMUM  MAXIMUM  MISSING  LATEST                DATA",
        'a             3     6.83     -0.5       20        0  2026-11-22T11:05:00Z  {"celsius": 1, "id": 12345678901234567891}',
        "b             1        –        –        –        1  2026-11-22T10:00:00Z  =A1\ufffd[2J",
      ]);
      const [a, b] = groups.map(({ latest }) => latest!.name);
      expect((await run(...args, "--format=csv")).stdout.split("\r\n")).toEqual([
        "\ufeffsubject,count,avg,min,max,missing,not_numbers,erased,complete,latest_name,latest_time,latest_data",
        `a,3,6.8333333333333333333,-0.5,20,0,0,0,false,${a},2026-11-22T11:05:00Z,"{""celsius"": 1,\n ""id"": 12345678901234567891}"`,
        // `run` removes escape sequences from the output.
        `b,1,,,,1,0,0,false,${b},2026-11-22T10:00:00Z,"'=A1"`,
        "",
      ]);
    });

    test("the command prints percentiles and distinct counts of the first groups, in each format", async () => {
      const args = ["source = /sensors subject = a", "--percentile-of=data.celsius", "--percentiles=50,99.9"];
      args.push("--distinct=data.celsius", "--by=30m", "--order-by=p50 desc", "--limit=1");
      setTimeZone("UTC");
      expect((await run(...args)).stdout.split("\n")).toEqual([
        "30m                   EVENTS  P50  P99.9  DISTINCT",
        "2026-11-22T11:00:00Z       1    1      1         1",
        "",
        "3 events in 2 groups, limited to 1.",
        "Dates are in the time zone UTC.",
        "",
      ]);
      expect((await run(...args, "--format=csv")).stdout.split("\r\n")).toEqual([
        "\ufeff30m,count,p50,p99.9,distinct,missing,not_numbers,erased,complete,time_zone",
        "2026-11-22T11:00:00Z,1,1,1,1,0,0,0,true,UTC",
        "",
      ]);
      expect(JSON.parse((await run(...args, "--json")).stdout)).toMatchObject({
        p50: "1",
        "p99.9": "20",
        distinct: 3,
        percentileError: 0,
        groupCount: 2,
        groups: [{ count: 1, p50: "1", "p99.9": "1", distinct: 1 }],
      });
    });

    test("the command says that percentiles are rounded", async () => {
      const { code, stdout } = await run("source = /values number(data.v) > 0", "--percentile-of=data.v");
      expect([code, stdout]).toEqual([
        4,
        expect.stringContaining("The percentiles are rounded, by at most 0.0"),
      ]);
    });

    test("gathers a result that is too large for one message", async () => {
      const { groups, groupCount } = await client.stats({
        filter: 'source = /big time < "2026-11-20T00:00:40Z"',
        by: ["id"],
        latest: true,
        orderBy: "key",
        limit: 1_000,
      });
      const ids = await idsOf('source = /big time < "2026-11-20T00:00:40Z"');
      expect([groupCount, ...groups.map(({ latest }) => latest!.id)]).toEqual([
        ids.length,
        ...ids.toSorted((a, b) => Number(a) - Number(b)),
      ]);
    });

    test("adds up only what a narrow token may read", async () => {
      const narrow = await weirOf().token({ scope: "events.read:other" });
      const weir = createWeirClient({ baseUrl: weirOf().baseUrl, token: narrow });
      expect(await weir.stats({ filter: "data.amount:*", by: ["type"] })).toMatchObject({
        groups: [{ key: ["other"], count: 1 }],
        possiblyErased: 0,
      });
    });

    test("counts each event once although the connection breaks", async () => {
      await using proxy = await startFaultProxy(weirOf().baseUrl);
      proxy.loseNextAnswer();
      const stats = await createWeirClient({ baseUrl: proxy.baseUrl, token }).stats({
        filter: "source = /refunds",
      });
      expect(stats.count).toBe(4);
    });

    test("rejects with a StatsError if the query has to change", async () => {
      await expect(client.stats({ avg: "amount" })).rejects.toMatchObject({
        name: "StatsError",
        reason: "INVALID_QUERY",
      });
      const tooLarge = client.stats({
        filter: 'source = /big time < "2026-11-20T00:00:40Z"',
        by: ["id"],
        latest: true,
      });
      await expect(tooLarge).rejects.toMatchObject({ name: "StatsError", reason: "TOO_MANY_GROUPS" });
    });

    test("gives no result if it is stopped or its callback fails, and ends the call", async () => {
      const stop = new AbortController();
      const reason = new Error("Enough.");
      const query = { filter: "source = /big", onProgress: () => stop.abort(reason) };
      await expect(client.stats(query, { signal: stop.signal })).rejects.toBe(reason);
      await untilFree();
      await expect(client.stats({ ...query, onProgress: () => stop.signal.throwIfAborted() })).rejects.toBe(
        reason,
      );
      await untilFree();
    });

    test.each([
      { group: ["type"] },
      { by: "type" },
      { sum: ["data.a"] },
      { max: 1 },
      { latest: "data.a" },
      { percentiles: [] },
      { percentiles: ["95"] },
      { limit: 0 },
      { limit: 1.5 },
      { orderBy: ["count"] },
    ])("rejects %j", async (query) => {
      await expect(client.stats(query as StatsQuery)).rejects.toThrow(TypeError);
    });

    test("the command prints a table, JSON or CSV, in which users' text stays text", async () => {
      const args = ["source = /refunds", "--since", SINCE, "--sum", "data.amount", "--by", "data.currency"];
      const gap = "1 event has a value in data.amount that is not a number.";
      expect(await run(...args)).toEqual({
        code: 4,
        stderr: "",
        stdout: [
          "data.currency                 EVENTS       SUM  NOT NUMBERS",
          "EUR                                2  1,200.75            0",
          "(none)                             1         –            1",
          '"=1+1,\\u001b[2J\\u009b\\u202e"       1     -3.00            0',
          "",
          "4 events in 3 groups.",
          "",
          "This may be incomplete:",
          `  ${gap}\n`,
        ].join("\n"),
      });
      expect(await run(...args, "--format", "csv")).toEqual({
        code: 4,
        stderr: `Warning: ${gap}\n`,
        stdout: [
          "\ufeffdata.currency,count,sum,missing,not_numbers,erased,complete",
          "EUR,2,1200.75,0,0,0,false",
          ",1,0,0,1,0,false",
          `"'${stripVTControlCharacters(HOSTILE)}",1,-3,0,0,0,false\r\n`,
        ].join("\r\n"),
      });
      const { stdout } = await run(...args, "--json");
      expect(stdout.trimEnd()).not.toMatch(/\p{Cc}/u);
      expect(JSON.parse(stdout)).toMatchObject({
        complete: false,
        sum: "1197.75",
        groups: [{ key: ["EUR"], count: 2, sum: "1200.75" }, { key: [null] }, { key: [HOSTILE] }],
      });
      const before = await run("source = /refunds", "--until", "2026-11-22T23:30:00Z", "--json");
      expect([before.code, JSON.parse(before.stdout)]).toMatchObject([0, { count: 0, complete: true }]);
    });

    test.each([
      [["typ = x"], "Did you mean type?"],
      [['subject = "a', "--since", "now-1d"], "The filter is invalid."],
      [["--since", "now", "--until", "now-1d"], "--since must be before --until."],
      [["--since", "2026-02-30"], "The date 2026-02-30 does not exist."],
      [["--time-zone", "BST"], 'Unknown time zone "BST"'],
      [["--since", "yesterday"], "Use a date"],
      [["--by", "tags"], "several values"],
      [["--percentile-of", "data.a", "--percentiles", "p95"], "Use numbers from 0 to 100"],
      [["--order-by", "p95"], "p95"],
      [["--json", "--format", "csv"], "Use either"],
    ])("the command rejects %j", async (args, message) => {
      expect(await run(...args)).toEqual({
        code: 2,
        stdout: "",
        stderr: expect.stringContaining(message) as string,
      });
    });
  });
}
