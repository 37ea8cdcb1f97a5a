import { toJson } from "@bufbuild/protobuf";
import { TimestampSchema } from "@bufbuild/protobuf/wkt";
import { expect, test } from "vitest";

import { selectionOf, viewAsOf } from "./selection.ts";
import { viewOf } from "./view.ts";

const NOW = Date.parse("2026-03-02T12:00:00Z");

test.each([
  [{ filter: "type = a" }, ['type = "a"', "2026-03-01T12:00:00Z", undefined]],
  [{ from: "all" }, ["", "1970-01-01T00:00:00Z", undefined]],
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

test.each([
  [{ filter: "a OR b" }, [`(a OR b) AND ${RECEIVED}`, "2026-03-01T12:00:00.000Z", ""]],
  [{ from: "all", to: "now-1h" }, [RECEIVED, "all", "2026-03-02T11:00:00.000Z"]],
  [{ live: "1", to: "now-1h" }, [RECEIVED, "2026-03-02T11:45:00.000Z", ""]],
  [
    { filter: "time >= now-2h data.btn = buy-now", from: "2026-03-01T00:00:00Z" },
    [`time >= "2026-03-02T10:00:00Z" AND data.btn = "buy-now" AND ${RECEIVED}`, "2026-03-01T00:00:00Z", ""],
  ],
  [{ filter: "type =" }, ["type =", "now-24h", ""]],
])("the search %o keeps its events as time passes", (params, expected) => {
  const { filter, from, to } = viewAsOf(viewOf(new URLSearchParams(params)), NOW);
  expect([filter, from, to]).toEqual(expected);
});
