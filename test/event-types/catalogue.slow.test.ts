import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";

import { type EventType, formatEventTypeName as nameOf } from "../../sdk/event-types.ts";
import { cloudEvent, createWeirClient } from "../../sdk/index.ts";
import { runInProcess } from "../support/cli/command.ts";
import { sql } from "../support/server/poison.ts";
import { type Changes, failure, store, useFixture } from "../support/event-types/fixture.ts";
import { folderWith } from "../support/event-types/tools.ts";

const suite = useFixture();
const { types, update, validate } = suite;
const PRICED = {
  type: "object",
  properties: { price: { type: "number", multipleOf: 0.01 } },
  required: ["price"],
};
const schema = JSON.stringify(PRICED);

const get = async (type: string): Promise<EventType> =>
  (await suite.client.eventTypes.getEventType({ name: nameOf(type) })).eventType!;

async function reasonsForJson(type: string, json: string): Promise<string[]> {
  const data = new TextEncoder().encode(json);
  const { warnings } = await suite.client.ingest.validateEvent({
    event: cloudEvent({
      id: "1",
      source: "/",
      type,
      time: new Date(),
      datacontenttype: "application/json",
      data,
    }),
  });
  return warnings.map(({ reason }) => reason);
}

test("ValidateEvent tells nothing about a schema if the source is refused", async () => {
  await update("hr.paid", { schema });
  const token = await suite.weir.token({ scope: "events.write:/billing" });
  const { ingest } = createWeirClient({ baseUrl: suite.weir.baseUrl, token });
  const from = (source: string) =>
    ingest.validateEvent({
      event: cloudEvent({ id: "1", source, type: "hr.paid", time: new Date(), data: {} }),
    });
  expect(JSON.stringify((await from("/billing")).warnings)).toContain("price");
  expect(await from("/hr")).toMatchObject({ violations: [{ reason: "SOURCE_NOT_ALLOWED" }], warnings: [] });
});

describe("the catalogue", () => {
  test("pages through stored and described types together", async () => {
    await store(suite.client, "List.a/é", [{}, {}]);
    await store(suite.client, "list.b", [{}]);
    await store(suite.client, "list.old", [{}], Date.now() - 9 * 86_400_000);
    await update("list.b", { description: "Both" });
    await update("list.c", { description: "No events" });
    const list = async (request: object): Promise<string[]> => {
      const page = await suite.client.eventTypes.listEventTypes({ query: "LIST.", pageSize: 1, ...request });
      const lines = page.eventTypes.map((each) =>
        `${each.name} ${each.recentCount} ${each.description}`.trim(),
      );
      const pageToken = page.nextPageToken;
      return pageToken === "" ? lines : [...lines, ...(await list({ ...request, pageToken }))];
    };
    const described = ["eventTypes/list.b 1 Both", "eventTypes/list.c 0 No events"];
    expect(await list({})).toEqual(["eventTypes/List.a%2F%C3%A9 2", ...described, "eventTypes/list.old 0"]);
    expect(await list({ describedOnly: true })).toEqual(described);
    expect(await list({ query: "list%" })).toEqual([]);
    expect(await failure(list({ pageToken: "AA", query: "\0" }))).toMatchObject({ violations: [{}, {}] });
  });

  test("updates by mask and etag, deletes only the description, and audits both", async () => {
    await store(suite.client, "edit", [{ price: 1 }]);
    const example = '{"price": 19.99, "id": 9007199254740993}';
    const first = await update("edit", { description: "One", schema, example: `${example}\r\n` });
    expect(first).toMatchObject({ type: "edit", schema, example, public: false, recentCount: 1n });
    expect(await update("edit", { public: true, etag: first.etag })).toMatchObject({
      description: "One",
      public: true,
    });
    expect(await update("edit", { deprecated: true }, "description")).toMatchObject({
      description: "",
      deprecated: false,
    });
    const stale = { name: first.name, etag: first.etag };
    expect(await failure(update("edit", stale))).toMatchObject({ reason: "ETAG_MISMATCH" });
    expect(await failure(suite.client.eventTypes.deleteEventType(stale))).toMatchObject({
      reason: "ETAG_MISMATCH",
    });

    await suite.client.eventTypes.deleteEventType({ name: first.name });
    expect(await get("edit")).toMatchObject({ schema: "", public: false, etag: "", recentCount: 1n });
    expect(await failure(get("never"))).toMatchObject({ reason: "EVENT_TYPE_NOT_FOUND" });
    const audited = "select result from admin.audit_entry where resource = 'eventTypes/edit'";
    expect(await sql(suite.weir, audited)).toHaveLength(6);
  });

  test("lets only one of two callers describe a type that both read as undescribed", async () => {
    const describeAs = (description: string) =>
      failure(
        suite.client.eventTypes.updateEventType({
          eventType: { name: nameOf("contested"), description },
          createOnly: true,
        }),
      );
    const errors = await Promise.all([describeAs("0"), describeAs("1")]);
    expect(errors.flatMap((error) => error?.reason ?? [])).toEqual(["ETAG_MISMATCH"]);
    expect(await get("contested")).toMatchObject({ description: String(errors.indexOf(undefined)) });
  });

  test("keeps both of two concurrent changes to different fields", async () => {
    await Promise.all([update("race", { schema }), update("race", { description: "Kept" })]);
    expect(await get("race")).toMatchObject({ schema, description: "Kept" });
  });

  test.each<[Changes, string, string]>([
    [{ example: '{"price": "1"}' }, "example", "SCHEMA_MISMATCH"],
    [{ schema: '{"type": "array"}' }, "example", "SCHEMA_MISMATCH"],
    [{ example: "{" }, "example", "INVALID_REQUEST"],
    [{ schema: '{"type": 1}' }, "schema", "INVALID_SCHEMA"],
    [{ schema: '{"price": 1}' }, "schema", "INVALID_SCHEMA"],
    [{ description: "\0" }, "description", "INVALID_REQUEST"],
    [{ name: "eventTypes/a/b" }, "name", "INVALID_NAME"],
    [{ name: "eventTypes/%00" }, "name", "INVALID_NAME"],
  ])("rejects the change %j", async (changes, field, reason) => {
    const before = await update("strict", { schema, example: '{"price": 1}' });
    expect(await failure(update("strict", changes))).toMatchObject({
      violations: [{ field: `event_type.${field}`, reason }],
    });
    expect(await get("strict")).toEqual(before);
  });

  test("changing it needs types.write", async () => {
    const token = await suite.weir.token({ scope: "events.read events.write admin.write" });
    const { eventTypes } = createWeirClient({ baseUrl: suite.weir.baseUrl, token });
    const call = eventTypes.updateEventType({ eventType: { name: "eventTypes/t" } });
    expect(await failure(call)).toMatchObject({ reason: "SCOPE_MISSING" });
  });
});

describe("schemas", () => {
  test("a mismatch is a warning, and the event is stored", async () => {
    const name = nameOf("warn");
    expect(await failure(suite.client.eventTypes.checkEvents({ name }))).toMatchObject({
      reason: "SCHEMA_MISSING",
    });
    await update("warn", { schema, deprecated: true });
    expect(await failure(suite.client.eventTypes.inferSchema({ name }))).toMatchObject({
      reason: "NO_JSON_EVENTS",
    });
    const warnings = [
      { field: "event.type", reason: "EVENT_TYPE_DEPRECATED" },
      { field: "data.price", reason: "SCHEMA_MISMATCH", description: "Must be number, not string." },
    ];
    expect(await validate("warn", { price: "1" })).toMatchObject({ valid: true, violations: [], warnings });
    expect(await validate("undescribed", {})).toMatchObject({ valid: true, warnings: [] });
    expect(await reasonsForJson("undescribed", '{"price":NaN}')).toEqual(["UNREADABLE_PAYLOAD"]);
    expect(await reasonsForJson("warn", '\ufeff{"price":1}')).toEqual(["EVENT_TYPE_DEPRECATED"]);
    const response = await fetch(`${suite.weir.baseUrl}/v1/events:validate`, {
      method: "POST",
      headers: {
        authorization: `Bearer ${await suite.weir.token()}`,
        "content-type": "application/cloudevents+json",
      },
      body: JSON.stringify({
        specversion: "1.0",
        id: "1",
        source: "/",
        type: "warn",
        time: new Date(),
        data: {},
      }),
    });
    expect(await response.json()).toMatchObject({
      valid: true,
      warnings: [{ field: "type" }, { field: "data.price" }],
    });

    const [, text, none] = await store(suite.client, "warn", [{ price: 1 }, "text", undefined]);
    const errors = ["data: Is missing, or is not JSON."];
    expect(await suite.client.eventTypes.checkEvents({ name })).toMatchObject({
      checked: 3,
      invalid: 2,
      examples: [none, text].map((event) => ({ event, errors })),
      truncated: false,
    });
    const filter = "data.price = 1 OR data.price = 2";
    expect(await suite.client.eventTypes.checkEvents({ name, filter })).toMatchObject({
      checked: 1,
      invalid: 0,
    });
    expect(await suite.client.eventTypes.inferSchema({ name })).toMatchObject({ sampled: 1 });
  });

  test("an OpenAPI document is not checked as a schema that everything matches", async () => {
    const call = suite.client.eventTypes.checkEvents({
      name: nameOf("warn"),
      schema: '{"openapi": "3.1.0"}',
    });
    expect(await failure(call)).toMatchObject({
      violations: [{ field: "schema", reason: "INVALID_SCHEMA" }],
    });
  });

  test("validating does not depend on the catalogue", async () => {
    await sql(suite.weir, "alter table admin.event_type rename to lost_type");
    onTestFinished(
      async () => void (await sql(suite.weir, "alter table admin.lost_type rename to event_type")),
    );
    expect(await validate("warn", {})).toMatchObject({
      valid: true,
      warnings: [{ reason: "SCHEMA_NOT_CHECKED" }],
    });
  });
});

describe("weir types", () => {
  test("pushes a folder after showing the changes, and pulls it back", async () => {
    const file = `\ufeff{"type": "../Cli", "description": "a\\u001b[2J", "schema": ${schema}, "example": {"price": 1.10, "id": 9007199254740993}}`;
    const folder = folderWith({ "shop/a.json": file, "b.json": { type: "../cli" } });
    const unconfirmed = await types("push", folder);
    expect(unconfirmed).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('Describe ../Cli\n  + description: "a\\u001b'),
    });
    expect(await failure(get("../Cli"))).toMatchObject({ reason: "EVENT_TYPE_NOT_FOUND" });
    expect(await types("push", folder, "--yes")).toMatchObject({
      code: 0,
      stdout: "Saved ../Cli\nSaved ../cli\n",
    });
    expect((await get("../Cli")).example).toMatch(/1\.10,\s+"id": 9007199254740993/);
    expect((await types("push", folder)).stdout).toContain("Nothing to change.");
    expect((await types("list", "/cli")).stdout).toMatch(/^\.\.\/Cli +0 +schema +a\ufffd\[2J$/m);

    await update("../cli", { public: true });
    expect((await types("push", folder, "--dry-run")).stdout).toContain(
      "Change ../cli\n  - public: true\n  + public: false\n",
    );
    await types("pull", folder);
    expect(readFileSync(join(folder, "shop/a.json"), "utf8")).toBe(file);
    expect(JSON.parse(readFileSync(join(folder, "b.json"), "utf8"))).toMatchObject({ public: true });
    expect((await types("generate", "--public")).stdout.match(/^ {2}".*":/gm)).toEqual(['  "../cli":']);

    const fresh = folderWith({ "stale.json": { type: "stale" } });
    await types("pull", fresh, "--prune");
    expect(readdirSync(fresh).filter((name) => /cli|stale/i.test(name))).toEqual([
      "_._Cli.json",
      "_._cli-2.json",
    ]);
    expect((await types("push", fresh, "--prune")).stdout).toBe("Nothing to change.\n");
    writeFileSync(join(fresh, "_._cli-2.json"), '{"type": "renamed"}');
    expect((await types("push", fresh, "--prune", "--yes")).stdout).toBe(
      "Saved renamed\nRemoved the description of ../cli\n",
    );
  });

  test("says what a push means for tenants if it makes a type private or public", async () => {
    await update("shared", { public: true });
    for (const [subscriptionId, filter] of Object.entries({ all: "", other: 'type = "other"' })) {
      const subscription = { filter, destination: { case: "pull", value: {} } } as const;
      await suite.client.subscriptions.createSubscription({
        parent: "tenants/a",
        subscriptionId,
        subscription,
      });
    }
    const plan = async (file: object, ...flags: string[]): Promise<string> =>
      (await types("push", folderWith({ "a.json": file }), "--dry-run", ...flags)).stdout;
    const loss =
      "The type becomes private.* 1 subscription of 1 tenant stops getting it.* are cancelled.* 0 deliveries";
    expect(await plan({ type: "shared" })).toMatch(new RegExp(loss));
    expect(await plan({ type: "opened", public: true }, "--prune")).toMatch(
      new RegExp(`The type becomes public[^]*Remove the description of shared\n +${loss}`),
    );
    expect(await plan({ type: "shared", public: true, deprecated: true })).not.toContain("becomes");
  });

  test.each([
    [{ type: "z", schema: PRICED, example: {} }, "example: Does not match the schema at data.price"],
    [{ type: "z", exmaple: {} }, 'Unknown member "exmaple"'],
    [{ type: "z", public: "false" }, "must be true or false"],
    [{ type: "first" }, "have the same type"],
    ["{", "JSON"],
  ])("pushes nothing if one file is %j", async (content, message) => {
    const { code, stderr } = await types(
      "push",
      folderWith({ "a.json": { type: "first" }, "z.json": content }),
      "--yes",
    );
    expect({ code, stderr }).toEqual({ code: 2, stderr: expect.stringContaining(message) });
    expect(stderr).toContain("z.json");
    expect(await failure(get("first"))).toMatchObject({ reason: "EVENT_TYPE_NOT_FOUND" });
  });

  test("pushes YAML with a schema of draft-04 in another file, and pulls a change into it", async () => {
    const file = "# Billing owns this.\ntype: yaml\ndescription: Old # Short.\nschema:\n  $ref: mail.json\n";
    const mail = {
      $schema: "http://json-schema.org/draft-04/schema#",
      properties: { to: { pattern: "^(?!\\.)" } },
    };
    const folder = folderWith({ "a.yaml": file, "mail.json": mail });
    expect(await types("push", folder, "--yes")).toMatchObject({ code: 0, stdout: "Saved yaml\n" });
    expect(await validate("yaml", { to: ".a" })).toMatchObject({ warnings: [{ field: "data.to" }] });
    await store(suite.client, "yaml", [{ to: "a" }, { to: ".a" }]);
    for (const args of [[folder], [join(folder, "mail.json"), "--type", "yaml"]])
      expect((await types("check", ...args)).stdout).toContain("checked 2 events, 1 invalid");

    await update("yaml", { description: "New" });
    await types("pull", folder);
    expect(readFileSync(join(folder, "a.yaml"), "utf8")).toBe(file.replace("Old", "New"));
    expect((await types("push", folder, "--prune")).stdout).toBe("Nothing to change.\n");
  });

  test("does not prune if it skipped a file", async () => {
    await update("skipped", { description: "Kept" });
    const folder = folderWith({ "skipped.toml": 'type = "skipped"' });
    expect(await types("push", folder, "--prune", "--yes")).toMatchObject({
      code: 2,
      stderr: expect.stringMatching(/^Skipped .*skipped\.toml[^]*Cannot prune/),
    });
    expect(await get("skipped")).toMatchObject({ description: "Kept" });
  });

  test("generate gives the error that push gives", async () => {
    const folder = folderWith({ "a.json": { type: "a", schema: { items: { $ref: "absent.json" } } } });
    const pushed = await types("push", folder);
    expect(pushed).toMatchObject({ code: 2, stderr: expect.stringContaining("absent.json") });
    expect(await types("generate", "--from", folder)).toEqual({
      ...pushed,
      stderr: pushed.stderr.replace("weir types push --help", "weir types generate --help"),
    });
  });

  test("check skips erased events, and says so", async () => {
    await store(suite.client, "erased", [{ price: 1 }, { price: 2 }, { price: 3 }]);
    const erase = ["erase", 'type = "erased" AND data.price > 1', "--yes", "--url", suite.weir.baseUrl];
    const token = await suite.weir.token({ scope: "events.read events.erase" });
    expect(await runInProcess([...erase, "--token", token])).toMatchObject({ code: 0 });
    expect(await types("check", folderWith({ "a.json": { type: "erased", schema: PRICED } }))).toMatchObject({
      code: 0,
      stdout: "erased: checked 1 event, all valid. Skipped 2 erased events.\n",
    });
  });

  test("checks an inferred file, and fails once it is changed to break real events", async () => {
    await store(suite.client, "ci", [{ price: 1 }, { price: 2.5 }]);
    const { stdout: inferred } = await types("infer", "ci");
    const folder = folderWith({ "ci.json": inferred });
    expect(await types("check", folder)).toMatchObject({
      code: 0,
      stdout: "ci: checked 2 events, all valid.\n",
    });
    writeFileSync(join(folder, "ci.json"), inferred.replace('"number"', '"integer"'));
    expect(await types("check", folder)).toMatchObject({ code: 1 });
    expect(await types("check", folder, "--filter", "data.price = 1")).toMatchObject({ code: 0 });
    expect(await types("check", join(folder, "ci.json"), "--type", "ci")).toMatchObject({ code: 2 });
    expect(await types("check", folderWith())).toMatchObject({ code: 2 });
  });
});
