import { expect, it } from "vitest";

import { labelsOf, warningsAbout } from "./scopes.ts";

it.each([
  [
    "events.read:a.* events.read:b events.read",
    "events.read lifts the limit of events.read:a.*, events.read:b: the key reads every type.",
  ],
  ["events.write:/* events.write", "publishes as any source"],
  ["deliveries.pull:a deliveries.pull", "pulls every subscription"],
  ["events.read:a admin.read", "dead letters of every type"],
  ["events.read:a admin.write", "dead letters of every type"],
  ["events.read:a deliveries.pull", "whatever their type"],
  ["events.read:a events.erase", "erases events of every type"],
  ["events.write:/*", 'every source that begins with "/"'],
  ["events.write://*", 'every source that begins with "//"'],
  ["events.write:https://*", 'every source that begins with "https://"'],
  ["events.write:urn:*", 'every source that begins with "urn:"'],
])("warns once of %s", (scopes, text) => {
  expect(warningsAbout(scopes.split(" "))).toEqual([expect.stringContaining(text)]);
  expect(labelsOf(scopes.split(" "))).toContain("Wider than it looks");
});

it.each([
  "events.read admin.read events.write",
  "events.read:a.* events.write:/a/* deliveries.pull:a keys.read",
  "events.write:/ events.write:https://a.example/* events.write:urn:acme:* events.read admin.read",
])("does not warn of %s", (scopes) => {
  expect(warningsAbout(scopes.split(" "))).toEqual([]);
});
