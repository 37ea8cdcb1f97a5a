import { expect, test } from "vitest";

import { parseFilter } from "../filter/parse.ts";
import { restrictFilter } from "../filter/restrict.ts";
import { type Filter } from "../filter/tree.ts";
import { mayMatchEvents } from "./may-match.ts";

const READINGS = { pattern: "/devices/*", types: ["reading", "heartbeat"] };

function parse(text: string): Filter | undefined {
  const parsed = parseFilter(text);
  if (!parsed.ok) throw new Error(parsed.violations[0].description);
  return parsed.value;
}

test.each([
  ["", true],
  ["data.amount > 5", true],
  ["type = reading", true],
  ["type != reading", true],
  ["type = order OR subject = a", true],
  ['source = "/devices/7"', true],
  ['source != "/devices/7"', true],
  ['source = "/dev*"', true],
  ['source = "*/7"', true],
  ['source != "/devices/7*"', true],
  ['source != "/*7"', true],
  ['source > "/devices/5"', true],
  ["type = order", false],
  ['type = "order.*"', false],
  ["type = reading type = heartbeat", false],
  ["type != reading type != heartbeat", false],
  ['source = "/shop"', false],
  ['source = "/devices"', false],
  ['source = "/shop/*" type = reading', false],
  ['source != "/devices/*"', false],
  ['source >= "/e"', false],
])("whether %j may match the readings of devices: %s", (text, expected) => {
  expect(mayMatchEvents(parse(text), READINGS)).toBe(expected);
});

test("an exact source decides every condition on it, and an unknown type none", () => {
  const events = { pattern: "/api", types: "any" } as const;
  expect(mayMatchEvents(parse("type = order"), events)).toBe(true);
  expect(mayMatchEvents(parse('source = "/api/*"'), events)).toBe(false);
  expect(mayMatchEvents(parse('source != "/api"'), events)).toBe(false);
});

test("a tenant's filter matches only public types", () => {
  const filterWith = (type: string) =>
    restrictFilter(undefined, { tenant: "a", publicTypes: new Set([type]) });
  expect(mayMatchEvents(filterWith("order"), READINGS)).toBe(false);
  expect(mayMatchEvents(filterWith("reading"), READINGS)).toBe(true);
});
