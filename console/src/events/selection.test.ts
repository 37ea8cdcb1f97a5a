import { toJson } from "@bufbuild/protobuf";
import { TimestampSchema } from "@bufbuild/protobuf/wkt";
import { expect, test } from "vitest";

import { MAX_CONDITIONS } from "#core/filter/limits.ts";
import { selectionOf, viewAsOf } from "./selection.ts";
import { rangedFilter, viewOf } from "./view.ts";

const NOW = Date.parse("2026-03-02T12:00:00Z");

test.each([
  [{ filter: "type = a" }, ['type = "a"', "2026-03-01T12:00:00Z", undefined]],
  [{ from: "all" }, ["", "1970-01-01T00:00:00Z", undefined]],
  [
    { from: "all", asof: "2026-03-02T11:00:00Z" },
    ['receive_time <= "2026-03-02T11:00:00Z"', "1970-01-01T00:00:00Z", undefined],
  ],
  [
    { from: "1969-12-31T23:59:59.000001Z", to: "now-1h" },
    ["", "1969-12-31T23:59:59.000001Z", "2026-03-02T11:00:00Z"],
  ],
  [
    { filter: "time >= now-2h -(type = a receive_time < now-1h)", from: "all" },
    [
      'time >= "2026-03-02T10:00:00Z" AND NOT (type = "a" AND receive_time < "2026-03-02T11:00:00Z")',
      "2026-03-02T10:00:00Z",
      undefined,
    ],
  ],
])("the search %o selects the same events whenever it is sent", (params, expected) => {
  const { filter, since, until } = selectionOf(viewOf(new URLSearchParams(params)), NOW);
  expect([filter, toJson(TimestampSchema, since), until && toJson(TimestampSchema, until)]).toEqual(expected);
});

const RECEIVED = 'receive_time <= "2026-03-02T12:00:00.000Z"';
const EARLIER = "2026-03-02T11:00:00.000Z";

const filterAsOfNow = (params: Record<string, string>): string =>
  rangedFilter(viewAsOf(viewOf(new URLSearchParams(params)), NOW));

test.each([
  [{ filter: "a OR b" }, `(a OR b) AND time >= "2026-03-01T12:00:00.000Z" AND ${RECEIVED}`],
  [{ from: "all", to: "now-1h" }, `time < "${EARLIER}" AND ${RECEIVED}`],
  [{ live: "1", to: "now-1h", asof: EARLIER }, `time >= "2026-03-02T11:45:00.000Z" AND ${RECEIVED}`],
  [
    { filter: "time >= now-2h data.btn = buy-now", from: "2026-03-01T00:00:00Z" },
    `time >= "2026-03-02T10:00:00Z" AND data.btn = "buy-now" AND time >= "2026-03-01T00:00:00Z" AND ${RECEIVED}`,
  ],
  [{ from: "all", asof: EARLIER }, `receive_time <= "${EARLIER}"`],
  [{ from: "all", asof: "2026-03-03T00:00:00Z" }, RECEIVED],
  [{ filter: "type =" }, "type ="],
])("the search %o keeps its events as time passes", (params, expected) => {
  expect(filterAsOfNow(params)).toBe(expected);
});

test("a search that has no room for another condition stays valid", () => {
  const filter = Array.from({ length: MAX_CONDITIONS }, (_, index) => `data.n${index} = 1`).join(" OR ");
  expect(filterAsOfNow({ filter, from: "all" })).toBe(filter);
});
