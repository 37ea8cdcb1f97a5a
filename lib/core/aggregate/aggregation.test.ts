import { expect, test } from "vitest";

import { toErased } from "../erasures/erased.ts";
import { TENANT_FIELDS } from "../filter/field.ts";
import { type Sketch, stored } from "../testing/event-sketch.ts";
import { Aggregation } from "./aggregation.ts";
import { type AggregateRequest, planAggregation } from "./query.ts";
import { describeGroup } from "./result.ts";
import { sortedGroups, summaryOf, totalsOfAll } from "../testing/aggregation.ts";

const EVERY_MEASURE = { sum: "data.v", avg: "data.v", min: "data.v", max: "data.v" };

function start(request: AggregateRequest): Aggregation {
  const plan = planAggregation(request);
  if (!plan.ok) throw new Error(plan.violations[0].description);
  return new Aggregation(plan.value);
}

function resultOf(aggregation: Aggregation) {
  const groups = sortedGroups(aggregation).map((group) => describeGroup(aggregation, group));
  return { ...totalsOfAll(aggregation), groups };
}

function addUp(request: AggregateRequest, events: readonly Sketch[]) {
  const aggregation = start(request);
  for (const event of events) aggregation.addEvent(stored(event));
  return resultOf(aggregation);
}

const withValues = (values: readonly string[]): Sketch[] =>
  values.map((value, at) => ({
    id: String(at % 2),
    data: `{"id": "\\"1234567890123456789", "v": ${value}}`,
  }));

test.each([
  [["0.1", "0.2"], "0.3"],
  [["9007199254740993", "1", '"18446744073709551615"'], "18455751272964292609"],
  [["1e21", "1E-7", "-1e+21"], "0.0000001"],
  [["1e400", "0.5", "-1e400"], "0.5"],
  [["0.12345678901234567890", "-1"], "-0.8765432109876543211"],
  [['"19.90"', "-19.9", "-0"], "0"],
  [Array<string>(21).fill("999999999999999"), "20999999999999979"],
  [["0.000000001", "0.000000001", "999999999999999", "999999999999999"], "1999999999999998.000000002"],
])("the sum of %j is exactly %s, also across groups", (values, sum) => {
  for (const groupBy of [[], ["id"]])
    expect(addUp({ sum: "data.v", groupBy }, withValues(values))).toMatchObject({
      sum,
      missing: 0,
      notNumbers: 0,
    });
});

test.each([
  [["1", "2", '"3"', "null"], "2", "1", "3"],
  [["0", "1", "1"], "0.66666666666666666667", "0", "1"],
  [["-1", "0", "-1"], "-0.66666666666666666667", "-1", "0"],
  [["1", "-1"], "0", "-1", "1"],
  [["0.1", "0.10000000000000000000002"], "0.10000000000000000000001", "0.1", "0.10000000000000000000002"],
  [["9007199254740993", "9007199254740992"], "9007199254740992.5", "9007199254740992", "9007199254740993"],
  [['"x"'], undefined, undefined, undefined],
])("%j have the average %s, the minimum %s and the maximum %s", (values, avg, min, max) => {
  for (const groupBy of [[], ["id"]]) {
    const result = addUp({ ...EVERY_MEASURE, groupBy }, withValues(values));
    expect([result.avg, result.min, result.max]).toEqual([avg, min, max]);
  }
});

test.each([
  [["3", '"1"', "2", "-0"], { p0: "0", p50: "1", p100: "3" }, 0, 0],
  [["0.30000000000000004", "1e300", '"1e-7"'], { p0: "0.0000001", p50: "0.30000000000000004" }, 0, 0],
  [["9007199254740993", "1"], { p0: "1", p100: "9007199254740992" }, Number.EPSILON, 0],
  // The nearest doubles end in 992 and 996, and so lie outside the range.
  [
    ["9007199254740993", "9007199254740995"],
    { p0: "9007199254740993", p100: "9007199254740995" },
    Number.EPSILON,
    0,
  ],
  [
    ["9007199254740995", "9007199254740996", "9007199254740995"],
    { p100: "9007199254740996" },
    Number.EPSILON,
    0,
  ],
  [["9007199254740995", "1e17"], { p100: "100000000000000000" }, Number.EPSILON, 0],
  [["1e400", "1e-400", "null", '"x"', "5"], { p0: "5", p100: "5" }, 0, 4],
])("%j have the percentiles %j, with an error of %d", (values, percentiles, error, notNumbers) => {
  const aggregation = start({ percentileOf: "data.v", percentiles: [100, 0, 50] });
  for (const event of withValues(values)) aggregation.addEvent(stored(event));
  expect(summaryOf(aggregation)).toMatchObject({
    totals: { percentiles, notNumbers },
    percentileError: error,
  });
});

test("orders keys that are numbers by value and before other text, and null last", () => {
  const numbers = ["-1e400", "-10", "-9.5", "1", '"1.0"', "9", '"10"', '"2e1"', "853"];
  const sameDouble = ["9999999999999999999", "10000000000000000000", "1e399", "1e400"];
  const ascending = [...numbers, ...sameDouble, '""', '"007"', '"1a"', "true", "{}"];
  const events = withValues(["null", ...ascending].toSorted());
  const keyOf = (value: string) => addUp({ groupBy: ["data.v"] }, withValues([value])).groups[0]!.key[0];
  const keysBy = (orderBy: string) =>
    addUp({ groupBy: ["data.v"], orderBy }, events).groups.map(({ key }) => key[0]);
  // Each group has one event, so the keys also decide the orders by count.
  for (const orderBy of ["key", "count desc", ""])
    expect(keysBy(orderBy)).toEqual([...ascending.map(keyOf), null]);
  expect(keysBy("key desc")).toEqual([...ascending.toReversed().map(keyOf), null]);
});

test("orders severities by level", () => {
  const levels = ["FATAL", "ERROR", "WARN", "INFO", "DEBUG", "TRACE"];
  const events = levels.toSorted().map((level) => ({ extensions: { severitytext: level } }));
  const { groups } = addUp({ groupBy: ["severity"], orderBy: "key desc" }, [{}, ...events]);
  expect(groups.map(({ key }) => key[0])).toEqual([...levels, null]);
});

test("counts different values as text, and null, objects and arrays as missing", () => {
  const same = [
    ["7", '"7"', "7.0", "0.7e1"],
    ['"7.0"'],
    ["0", "-0", '"0"'],
    ['"-0"'],
    ["1e15", '"1000000000000000"'],
    ["9007199254740993"],
    ["9007199254740992"],
    ["0.5", '"0.5"'],
    ["true", '"true"'],
    ['""'],
    ['"{…}"'],
  ];
  const result = addUp(
    { distinct: "data.v", groupBy: ["id"] },
    withValues([...same.flat(), "null", "{}", "[1]"]),
  );
  expect(result).toMatchObject({ distinct: same.length, missing: 3, notNumbers: 0 });
});

test("reads every element of an array and every field, and counts an event once", () => {
  const events = ['{"lines": [{"n": 1}, {"n": "2"}, {"n": "x"}, {"n": null}], "v": "x"}', '{"lines": []}'];
  expect(
    addUp(
      { sum: "data.lines[*].n", max: "data.v" },
      events.map((data) => ({ data })),
    ),
  ).toMatchObject({ count: 2, sum: "3", missing: 1, notNumbers: 1 });
});

const SKU = "data.lines[*].sku";
const CENTS = "data.lines[*].cents";
const REVENUE = { groupBy: [SKU], sum: CENTS };
const orderOf = (...lines: unknown[]): Sketch => ({ data: JSON.stringify({ lines }) });

test("grouping by elements adds each value to its own element's group, and counts an event once in each", () => {
  const result = addUp({ ...REVENUE, distinct: CENTS }, [
    orderOf({ sku: "cola", cents: 100 }, { sku: "chips", cents: 500 }, { sku: "cola", cents: 20 }),
    orderOf({ sku: "cola" }, { cents: 7 }, { sku: "cola", cents: 100 }, { sku: "chips", cents: "free" }),
    orderOf({ sku: ["nested"], cents: 3 }),
    orderOf(),
  ]);
  expect(result).toMatchObject({ count: 4, sum: "730", missing: 2, notNumbers: 1, distinct: 6 });
  expect(result.groups.map((each) => [...each.key, each.count, each.sum, each.missing, each.filter])).toEqual(
    [
      ["chips", 2, "500", 0, `${SKU} = "chips"`],
      ["cola", 2, "220", 1, `${SKU} = "cola"`],
      [null, 2, "7", 1, undefined],
      ["{…}", 1, "3", 0, undefined],
    ],
  );
});

test("elements can be grouped by several of their fields and by their event's, and can have arrays of their own", () => {
  const { groups } = addUp(
    { groupBy: [SKU, "subject", "data.lines[*].size"], sum: "data.lines[*].taxes[*]" },
    [
      {
        ...orderOf({ sku: "cola", size: "S", taxes: [1, 2] }, { sku: "tea", size: "L", taxes: [10] }),
        subject: "ann",
      },
    ],
  );
  // A filter for cola in the size L would match this event, so these groups have none.
  expect(groups.map(({ key, sum, filter }) => [...key, sum, filter])).toEqual([
    ["tea", "ann", "L", "10", undefined],
    ["cola", "ann", "S", "3", undefined],
  ]);
});

test("an aggregation that is refused memory in the middle of a batch leaves nothing for the next", () => {
  const { plan } = start({ groupBy: ["id"], sum: "data.v" });
  function addRows(aggregation: Aggregation, places: number): void {
    const keyIds = Int32Array.from(["a", "b"], (id) => aggregation.keys[0]!.idOfValue(id));
    const values = [{ units: [1, 2], places, valueAt: () => undefined }];
    aggregation.addRows({ rows: [0, 1], keyIds: [keyIds], values, erased: undefined, positions: undefined });
  }
  let isFull = false;
  const refused = new Aggregation({
    ...plan,
    reserveMemory() {
      if (isFull) throw new Error("No room.");
    },
  });
  addRows(refused, 0);
  isFull = true;
  // Other decimal places move a group's sum to a big integer, which takes memory.
  expect(() => addRows(refused, 1)).toThrow("No room.");

  const next = new Aggregation(plan);
  addRows(next, 0);
  expect(totalsOfAll(next)).toMatchObject({ count: 2, sum: "3" });
});

test("groups values as text, largest sum first", () => {
  const { groups } = addUp(
    { groupBy: ["data.v"], sum: "data.v" },
    withValues(["null", "7", "[1]", '"7"', "{}", "7.50", "true"]),
  );
  expect(groups.map(({ key, count }) => [...key, count])).toEqual([
    ["7", 2],
    ["7.5", 1],
    ["{…}", 2],
    ["true", 1],
    [null, 1],
  ]);
});

test.each([
  ["Europe/Berlin", "day", "2026-10-25T22:59:59.9999Z", "2026-10-25", "2026-10-24T22:00", "2026-10-25T23:00"],
  ["America/Santiago", "day", "2026-09-06T04:00:00Z", "2026-09-06", "2026-09-06T04:00", "2026-09-07T03:00"],
  ["Asia/Kathmandu", "day", "2026-11-30T18:15:00Z", "2026-12-01", "2026-11-30T18:15", "2026-12-01T18:15"],
  ["UTC", "day", "1969-12-31T23:59:59.9995Z", "1969-12-31", "1969-12-31T00:00", "1970-01-01T00:00"],
  ["Europe/Berlin", "month", "2026-10-31T22:59:59Z", "2026-10", "2026-09-30T22:00", "2026-10-31T23:00"],
  [
    "Europe/Berlin",
    "hour",
    "2026-10-25T00:30:00Z",
    "2026-10-25T02:00:00+02:00",
    "2026-10-25T00:00",
    "2026-10-25T01:00",
  ],
  [
    "Europe/Berlin",
    "hour",
    "2026-10-25T01:30:00Z",
    "2026-10-25T02:00:00+01:00",
    "2026-10-25T01:00",
    "2026-10-25T02:00",
  ],
  [
    "Asia/Kathmandu",
    "hour",
    "2026-11-30T18:14:59Z",
    "2026-11-30T23:00:00+05:45",
    "2026-11-30T17:15",
    "2026-11-30T18:15",
  ],
  [
    "Pacific/Chatham",
    "hour",
    "2026-04-04T13:50:00Z",
    "2026-04-05T03:00:00+13:45",
    "2026-04-04T13:15",
    "2026-04-04T14:00",
  ],
  [
    "-03:30",
    "minute",
    "2026-11-30T00:00:59Z",
    "2026-11-29T20:30:00-03:30",
    "2026-11-30T00:00",
    "2026-11-30T00:01",
  ],
  ["Europe/Berlin", "week", "2026-10-25T22:59:59Z", "2026-10-19", "2026-10-18T22:00", "2026-10-25T23:00"],
  ["UTC", "week", "1970-01-01T00:00:00Z", "1969-12-29", "1969-12-29T00:00", "1970-01-05T00:00"],
  [
    "Asia/Kathmandu",
    "10m",
    "2026-11-30T18:14:59Z",
    "2026-11-30T23:50:00+05:45",
    "2026-11-30T18:05",
    "2026-11-30T18:15",
  ],
  ["", "minute", "2026-11-30T00:00:59Z", "2026-11-30T00:00:00Z", "2026-11-30T00:00", "2026-11-30T00:01"],
])("in %j, the %s of %s is %s", (timeZone, unit, time, key, from, end) => {
  const filter = `time >= "${from}:00.000Z" AND time < "${end}:00.000Z"`;
  const later = { time: `${end}:00Z` };
  const { groups } = addUp({ groupBy: [unit], timeZone }, [later, { time }, later, later, { time }]);
  expect(groups).toMatchObject([{ key: [key], count: 2, filter }, { count: 3 }]);
});

test("columns give the same groups and latest events as whole events", () => {
  const request = { ...EVERY_MEASURE, groupBy: ["subject", "hour", "type"], latest: true };
  const values = [1.25, -3, "4.5", null, undefined, 7, 2];
  const day = Date.UTC(2026, 10, 30);
  const times = [5, 1, 5, 0, 3_600_000, 4, 2];
  const events = values.map((v, row) => {
    const time = new Date(day + times[row]!).toISOString();
    const event = stored({ subject: `s${row % 2}`, time, data: JSON.stringify({ v }) });
    const placed = { ...event, position: { ...event.position, partition: 0, offset: BigInt(9 - row) } };
    return row === 5 ? toErased(placed, 1) : placed;
  });
  const [whole, columns] = [start(request), start(request)];
  for (const event of events.slice(0, 6)) whole.addEvent(event);
  const rows = [5, 4, 3, 2, 1, 0];
  const [subjects, hours, types] = columns.keys;
  columns.addRows({
    rows,
    keyIds: [
      Int32Array.from(rows, (row) => subjects!.idOfValue(events[row]!.event.subject)),
      Int32Array.from(rows, (row) => hours!.idOfTime(day + times[row]!)),
      Int32Array.from(rows, (row) => types!.idOfValue(events[row]!.event.type)),
    ],
    values: [
      { units: [125, -300, Infinity, Infinity, NaN, 700, 200], places: 2, valueAt: (row) => values[row] },
    ],
    erased: [0, 0, 0, 0, 0, 1, 0],
    positions: {
      day: BigInt(day) * 1_000n,
      times: times.map((time) => time * 1_000),
      partitions: times.map(() => 0),
      offsets: times.map((_, row) => 9 - row),
    },
  });
  expect(resultOf(whole)).toMatchObject({ count: 6, sum: "2.75", missing: 1, notNumbers: 1, erased: 1 });
  expect(resultOf(columns)).toEqual(resultOf(whole));
  for (const each of [whole, columns])
    expect(sortedGroups(each).map((group) => each.groups.latestOf(group).offset)).toEqual([9n, 4n, 8n, 5n]);
});

test("rejects more groups, or longer values, than it can keep", () => {
  const events = Array.from({ length: 10_001 }, (_, at) => ({
    id: String(at),
    type: `t${at % 101}`,
    source: `s${at % 100}`,
  }));
  for (const groupBy of [["id"], ["type", "source"]]) {
    expect(addUp({ groupBy }, events.slice(1)).groups).toHaveLength(10_000);
    expect(() => addUp({ groupBy }, events)).toThrow("more than 10,000 groups");
    expect(addUp({ groupBy, limit: 3 }, events)).toMatchObject({ count: 10_001, groups: { length: 3 } });
  }
  const long = events.slice(0, 5).map(({ id }) => ({ id, subject: "s".repeat(950_000) }));
  expect(addUp({ groupBy: ["subject"] }, long).groups.map(({ filter }) => filter)).toEqual([undefined]);
  expect(() => addUp({ groupBy: ["subject", "id"] }, long)).toThrow("exceed 4,000,000 characters");
});

test(
  "with a limit, rejects more than 100,000 groups, or groups that need too much memory",
  { tags: "slow" },
  () => {
    const aggregation = start({ groupBy: ["id"], limit: 1, latest: true, sum: "data.v" });
    const events = Array.from({ length: 100_001 }, (_, at) => ({ id: String(at), data: '{"v": 1}' }));
    for (const event of events.slice(1)) aggregation.addEvent(stored(event));
    expect(() => aggregation.addEvent(stored(events[0]!))).toThrow("more than 100,000 groups");
    const huge = events
      .slice(0, 25_000)
      .map(({ id }) => ({ id, data: '{"a": 1e400, "b": 1e400, "c": 1e400, "d": 1e400}' }));
    const request = { groupBy: ["id"], limit: 1, sum: "data.a", avg: "data.b", min: "data.c", max: "data.d" };
    expect(() => addUp(request, huge)).toThrow("bytes of memory. Ask for fewer");
  },
);

test.each([
  [
    { sum: "amount" },
    '"amount". Write data.amount for a member of the payload, or ext.amount for an extension.',
  ],
  [{ sum: "taxCents" }, '"taxCents". Write data.taxCents for a member of the payload.'],
  [{ max: "tip" }, '"tip". Write data.tip'],
  [{ groupBy: ["tenant"] }, "or ext.tenant for an extension"],
  [{ groupBy: ["quarter"] }, "or by minute, 5m, 10m, 15m, 30m, hour, day, week or month"],
  [{ groupBy: ["1h"] }, '"1h". To group by time, use minute'],
  [{ groupBy: ["day,type"] }, "Name one field at a time, instead of a list"],
  [{ sum: "number(data.n)" }, "number() works only in filters. Name the field alone"],
  [{ groupBy: ["timestamp(data.at)"] }, "timestamp() works only in filters. To group by time, use a period"],
  [{ groupBy: ["hours"] }, "Did you mean hour?"],
  [{ groupBy: ["partition"] }, "A position in the event log"],
  [{ percentileOf: "latency" }, 'percentiles of "latency". Write data.latency'],
  [{ percentiles: [95] }, "Name the field"],
  ...[[101], [-1], [NaN], [99.9999], [50, 50], [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11]].map(
    (percentiles): [AggregateRequest, string] => [
      { percentileOf: "data.v", percentiles },
      "up to 10 different numbers",
    ],
  ),
  [{ distinct: "tags" }, "or a string attribute"],
  [{ limit: -1 }, "from 1 to 100,000"],
  [{ limit: 100_001 }, "from 1 to 100,000"],
  [{ orderBy: "sum desc" }, "requested: key, count."],
  [{ orderBy: "p90", percentileOf: "data.v", max: "data.v" }, "requested: key, count, max, p50, p95, p99."],
  [{ sum: "" }, 'Cannot sum "".'],
  [{ avg: "subject" }, "Use data.PATH or ext.NAME."],
  [{ groupBy: ["type,source"] }, "Name one field"],
  [{ groupBy: ["typ"] }, "Did you mean type?"],
  [{ groupBy: ["tags"] }, "several values"],
  [{ ...REVENUE, max: "data.total" }, "Use a path that begins with data.lines[*],"],
  [{ ...REVENUE, distinct: "subject" }, 'Cannot compute with "subject"'],
  [{ ...REVENUE, percentileOf: "data.fees[*].cents" }, "Use a path that begins with data.lines[*],"],
  [{ groupBy: [SKU, "data.fees[*].kind"] }, "Group by the elements of one array."],
  [{ groupBy: [SKU, "data.lines[*].taxes[*].kind"] }, "Group by the elements of one array."],
  [{ ...REVENUE, latest: true }, "Cannot find the latest events"],
  [{ groupBy: ["time"] }, "To group by time, use minute"],
  [{ groupBy: ["id", "type", "source", "day"] }, "at most 3 fields"],
  [{ groupBy: ["day"], timeZone: "Mars" }, 'Unknown time zone "Mars"'],
  [
    { groupBy: ["day"], timeZone: "BST" },
    'Unknown time zone "BST". Use a name such as UTC or Europe/Berlin.',
  ],
  [{ groupBy: ["day"], timeZone: "2026-01-01T00:00Z" }, "Unknown time zone"],
])("rejects %j", (request, message) => {
  expect(() => start(request)).toThrow(message);
});

test("rejects a field that is hidden from the caller", () => {
  expect(planAggregation({ groupBy: ["principal"] }).ok).toBe(true);
  expect(planAggregation({ groupBy: ["principal"] }, TENANT_FIELDS).ok).toBe(false);
  expect(planAggregation({ distinct: "principal" }, TENANT_FIELDS).ok).toBe(false);
});
