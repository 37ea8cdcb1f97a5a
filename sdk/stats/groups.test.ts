import { create } from "@bufbuild/protobuf";
import { expect, test } from "vitest";

import { cloudEvent, type CloudEventInit } from "../cloudevents/cloud-event.ts";
import { EventSchema } from "../gen/weir/v1/event_pb.ts";
import { createGroups } from "./groups.ts";
import { type StatsQuery } from "./types.ts";

function addUp(query: StatsQuery, events: readonly Partial<CloudEventInit>[]) {
  const groups = createGroups(query);
  for (const event of events)
    groups.add(
      create(EventSchema, {
        cloudEvent: cloudEvent({ id: "1", source: "/s", type: "t", time: new Date(), ...event }),
      }),
    );
  return groups.result();
}

test.each([
  [["0.1", "0.2"], "0.3"],
  [["9007199254740993", "1", '"18446744073709551615"'], "18455751272964292609"],
  [["1e21", "1E-7", "-1e+21"], "0.0000001"],
  [["1e400", "0.5", "-1e400"], "0.5"],
  [["0.12345678901234567890", "-1"], "-0.8765432109876543211"],
  [['"19.90"', "-19.9", "-0"], "0"],
])("the sum of %j is exactly %s", (amounts, sum) => {
  const events = amounts.map((amount) => ({ data: `{"id": "\\"1234567890123456789", "amount": ${amount}}` }));
  expect(addUp({ sum: "data.amount" }, events)).toMatchObject({ sum, missing: 0, notNumbers: 0 });
});

test("sums every element of an array, and counts an event once", () => {
  const events = ['{"lines": [{"n": 1}, {"n": "2"}, {"n": "x"}, {"n": null}]}', '{"lines": []}'];
  expect(
    addUp(
      { sum: "data.lines[*].n" },
      events.map((data) => ({ data })),
    ),
  ).toMatchObject({ count: 2, sum: "3", missing: 1, notNumbers: 1 });
});

test.each([
  ["Europe/Berlin", "2026-10-25T22:59:59.9999Z", "2026-10-25", "2026-10-24T22:00", "2026-10-25T23:00"],
  ["America/Santiago", "2026-09-06T04:00:00Z", "2026-09-06", "2026-09-06T04:00", "2026-09-07T03:00"],
  ["Asia/Kathmandu", "2026-11-30T18:15:00Z", "2026-12-01", "2026-11-30T18:15", "2026-12-01T18:15"],
  ["UTC", "1969-12-31T23:59:59.5Z", "1969-12-31", "1969-12-31T00:00", "1970-01-01T00:00"],
])("in %s, %s belongs to %s", (timeZone, time, day, start, end) => {
  const filter = `time >= "${start}:00.000Z" AND time < "${end}:00.000Z"`;
  const { groups } = addUp({ by: ["day"], timeZone }, [{ time }, { time: `${end}:00Z` }, { time }]);
  expect(groups).toMatchObject([{ key: [day], count: 2, filter }, { count: 1 }]);
});

test("groups by the months of a time zone, in order, and names the zone", () => {
  const events = ["2026-10-31T23:00:00Z", "2026-11-30T22:59:59Z", "2026-09-30T22:00:00Z"].map((time) => ({
    time,
  }));
  const filter = 'time >= "2026-09-30T22:00:00.000Z" AND time < "2026-10-31T23:00:00.000Z"';
  expect(addUp({ by: ["month"], timeZone: "Europe/Berlin" }, events)).toMatchObject({
    timeZone: "Europe/Berlin",
    groups: [
      { key: ["2026-10"], count: 1, filter },
      { key: ["2026-11"], count: 2 },
    ],
  });
});

test("rejects more groups, or longer values, than it can keep", () => {
  const events = Array.from({ length: 10_001 }, (_, index) => ({ id: String(index) }));
  expect(addUp({ by: ["id"] }, events.slice(1)).groups).toHaveLength(10_000);
  expect(() => addUp({ by: ["id"] }, events)).toThrow("more than 10,000 groups");
  const long = events.slice(0, 11).map(({ id }) => ({ subject: id.repeat(950_000) }));
  expect(addUp({ by: ["subject"] }, long.slice(0, 1)).groups).toMatchObject([{ filter: undefined }]);
  expect(() => addUp({ by: ["subject"] }, long)).toThrow("exceed 10,000,000 characters");
});

test.each([
  [{ sum: "amount" }, 'Unknown field "amount"'],
  [{ sum: "" }, 'Cannot sum "".'],
  [{ sum: "subject" }, "Use data.PATH or ext.NAME."],
  [{ by: ["type,source"] }, "Name one field"],
  [{ by: ["typ"] }, "Did you mean type?"],
  [{ by: ["tags"] }, "several values"],
  [{ by: ["data.lines[*].sku"] }, "several values"],
  [{ by: ["time"] }, "use day"],
  [{ by: ["id", "type", "source", "day"] }, "at most 3 fields"],
  [{ by: ["day"], timeZone: "Mars" }, 'Unknown time zone "Mars"'],
])("rejects %j", (query, message) => {
  expect(() => createGroups(query)).toThrow(message);
});
