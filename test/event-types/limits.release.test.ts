import { join } from "node:path";
import { expect, test } from "vitest";

import { formatEventTypeName } from "../../sdk/event-types.ts";
import { failure, store, useFixture } from "../support/event-types/fixture.ts";
import { folderWith } from "../support/event-types/tools.ts";

const suite = useFixture();
const { update, validate } = suite;

test("the catalogue ends a page early if its schemas are large", async () => {
  const large = JSON.stringify({ description: "x".repeat(500_000) });
  for (const letter of "abcdefg") await update(`large.${letter}`, { schema: large });
  const first = await suite.client.eventTypes.listEventTypes({ query: "large." });
  const rest = await suite.client.eventTypes.listEventTypes({
    query: "large.",
    pageToken: first.nextPageToken,
  });
  expect([first.eventTypes.length, rest.eventTypes.length]).toEqual([6, 1]);
  for (const letter of "abcdefg")
    await suite.client.eventTypes.deleteEventType({ name: formatEventTypeName(`large.${letter}`) });
});

test("a schema that never finishes is stopped, and the next one runs", async () => {
  // Each level of the data doubles the work.
  const twice = { items: { $ref: "#" } };
  await update("slow", { schema: JSON.stringify({ allOf: [twice, twice] }) });
  const deep = JSON.parse("[".repeat(60) + "]".repeat(60)) as object;
  await store(suite.client, "slow", [deep]);
  const validated = validate("slow", deep);
  const checked = failure(suite.client.eventTypes.checkEvents({ name: formatEventTypeName("slow") }));
  expect(await validated).toMatchObject({ valid: true, warnings: [{ reason: "SCHEMA_NOT_CHECKED" }] });
  expect(await checked).toMatchObject({ reason: "SCHEMA_TOO_COMPLEX" });
  expect(await validate("slow", [[]])).toMatchObject({ warnings: [] });
});

test("inference samples old events too, and checks continue where they stopped", async () => {
  const name = formatEventTypeName("busy");
  const schema = JSON.stringify({ properties: { price: { multipleOf: 0.01 } }, required: ["price"] });
  const [old] = await store(suite.client, "busy", [{ legacy: true }], Date.now() - 3_600_000);
  await store(
    suite.client,
    "busy",
    Array.from({ length: 10_001 }, () => ({ price: 19.99 })),
  );
  const inferred = await suite.client.eventTypes.inferSchema({ name });
  expect(inferred.sampled).toBe(1_000);
  expect(JSON.parse(inferred.schema)).toMatchObject({
    properties: { legacy: {}, price: { type: "number" } },
  });
  expect(await suite.client.eventTypes.getEventType({ name })).toMatchObject({ eventType: { etag: "" } });

  expect(await suite.client.eventTypes.checkEvents({ name, schema })).toMatchObject({
    invalid: 0,
    truncated: true,
  });
  const file = join(folderWith({ "schema.json": schema }), "schema.json");
  expect(await suite.types("check", file, "--type", "busy", "--limit", "20000")).toMatchObject({
    code: 1,
    stdout: `busy: checked 10,002 events, 1 invalid.\n  ${old}\n    data.price: Is required.\n`,
  });
}, 120_000);
