import { expect, test } from "vitest";

import { encodeUtf8 } from "../encoding/utf8.ts";
import { filterOf } from "../testing/event-sketch.ts";
import { judgeInvalidRecord } from "./invalid-records.ts";

const RECORD = {
  position: { topic: "events", partition: 2, offset: 7n },
  acceptTime: 0,
  attributes: { id: "1", source: "/shop", type: undefined, subject: undefined },
  value: encodeUtf8('{"specversion":"1.0","id":"1","data":{"email":"ann@example.com"},"broken'),
};

test.each<readonly [string, boolean | undefined]>([
  ['"ann@example.com"', true],
  ['data.email = "ann@example.com"', true],
  ["source = /shop AND partition = 2", true],
  ["source = /other", false],
  ['source = /other AND data.email = "bob"', false],
  ['data.email = "bob"', undefined],
  ['data.id = "1"', undefined],
  ['NOT data.email = "bob"', undefined],
  ["NOT type = order", undefined],
  ["type:*", undefined],
  ["ext.offset != 1", undefined],
  ['datacontenttype = "text/plain"', undefined],
  ["type = order OR source = /shop", true],
  ["type = order OR source = /other", undefined],
])("the filter %s gives %s for a record that is cut off", (filter, expected) => {
  expect(judgeInvalidRecord(filterOf(filter)!, RECORD, 0)).toBe(expected);
});

test("a byte order mark or an unpaired surrogate does not hide a record's fields", () => {
  const value = encodeUtf8('\ufeff{"specversion":"1.0","data":{"email":"ann@example.com","cut":"\\ud83d"}}');
  expect(judgeInvalidRecord(filterOf('data.email = "ann@example.com"')!, { ...RECORD, value }, 0)).toBe(true);
});
