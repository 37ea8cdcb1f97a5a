import { expect, test } from "vitest";

import { type CloudEvent } from "../event.ts";
import { eventContains } from "./containing.ts";
import { createTextSearch } from "./text-search.ts";

const search = createTextSearch("lou@example.com");

function withJson(text: string): CloudEvent {
  return {
    id: "1",
    source: "/shop",
    type: "note",
    subject: undefined,
    time: undefined,
    datacontenttype: "application/json",
    dataschema: undefined,
    extensions: new Map(),
    data: { bytes: Uint8Array.from(text, (character) => character.charCodeAt(0)), protoType: undefined },
  };
}

test.each([
  ['{"to":"lou@example.com"}', true],
  ['{"to":"lou@example.com', true],
  [String.raw`{"to":"lou\u0040example.com"}`, true],
  ['{"to":"nobody"}', false],
  ['{"to":"nobody', false],
  // What has a zero byte or is no UTF-8 may be compressed.
  ['{"to":"\0"}', undefined],
  ['{"to":"\xff"}', undefined],
])("whether the JSON payload %j contains a text is %s", (payload, expected) => {
  expect(eventContains(search, withJson(payload))).toBe(expected);
});
