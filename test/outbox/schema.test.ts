import * as fc from "fast-check";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";

import { formatEventName } from "#core/event-name.ts";
import { admitRecordedEvent, HIGHEST_LIMITS } from "#core/outbox/recorded-event.ts";
import { loadConfig } from "#runtime/config.ts";

import {
  type Application,
  AS_WATCHED,
  begin,
  createApplication,
  noticesOf,
  record,
} from "../support/outbox/application.ts";

let shop: Application;
beforeAll(async () => void (shop = await createApplication()));
afterAll(() => shop[Symbol.asyncDispose]());
beforeEach(() => shop.owner.query("delete from weir.outbox"));

const run = async (sql: string): Promise<unknown[]> => (await shop.owner.query(sql)).rows;

describe("record_event", () => {
  it("fixes the id and time when it is called, and returns the event's name", async () => {
    using tx = await begin(shop.app);
    const call = "select weir.record_event('t', '/shop') as name";
    const names = [(await tx.query(call)).rows[0].name, (await tx.query(call)).rows[0].name];
    await tx.query("commit");
    const { rows } = await shop.owner.query(
      "select id, occurred_at::text, data from weir.outbox order by seq",
    );
    expect(names).toEqual(rows.map(({ id }) => formatEventName("/shop", id)));
    expect(rows[0].id).not.toBe(rows[1].id);
    expect(rows[0].occurred_at).not.toBe(rows[1].occurred_at);
    expect(rows[0].data).toBeNull();
  });

  it("names events as Weir does", async () => {
    const text = fc.oneof(
      fc.string({ minLength: 1, unit: "grapheme" }),
      fc.string({ minLength: 1, unit: fc.constantFrom(..."aZ9/:.-_~ %\n".split("")) }),
    );
    await fc.assert(
      fc.property(text, text, async (source, id) => {
        expect(await record(shop.app, { source, id, extensions: AS_WATCHED })).toBe(
          formatEventName(source, id),
        );
      }),
    );
  });

  it.each([
    ["null, '/shop'", "type"],
    ["'', '/shop'", "type"],
    ["'t', null", "source"],
    ["'t', ''", "source"],
  ])("raises at once for (%s)", async (args, missing) => {
    await expect(shop.app.query(`select weir.record_event(${args})`)).rejects.toThrow(
      `${missing} is null or empty`,
    );
  });

  it("groups entries by Weir's partition key", async () => {
    await record(shop.app, { id: "1", subject: "a" });
    await record(shop.app, { id: "2", subject: "b", extensions: { partitionkey: "/shop#a" } });
    await record(shop.app, { id: "3", subject: "a", extensions: { partitionkey: "" } });
    await record(shop.app, { id: "4" });
    await record(shop.app, { id: "5", source: "/other", extensions: { partitionkey: "/shop" } });
    expect(
      await run("select string_agg(id, '' order by id) as ids from weir.outbox group by key_hash order by 1"),
    ).toEqual([{ ids: "123" }, { ids: "45" }]);
  });

  it("lets the application record events and nothing else, and other roles not even that", async () => {
    for (const sql of ["select from weir.outbox", "delete from weir.published", "select weir.claim(0, 1)"])
      await expect(shop.app.query(sql)).rejects.toThrow("permission denied");
    for (const setting of ["set_notify(false)", "set_strict(true)"])
      await expect(shop.app.query(`select weir.${setting}`)).rejects.toThrow("permission denied");
    expect(
      await run(`select proname from pg_proc where pronamespace = 'weir'::regnamespace
        and prosecdef and has_function_privilege('public', oid, 'execute')`),
      // watch-rights.test.ts shows that it records nothing for a role that may not watch tables.
    ).toEqual([{ proname: "record_partition_change" }]);
  });
});

describe("an event that can never be published", () => {
  it("raises an error for exactly the events that every relay rejects", async () => {
    const usually = <T>(usual: T, ...others: fc.Arbitrary<T>[]): fc.Arbitrary<T> =>
      fc.oneof({ arbitrary: fc.constant(usual), weight: 5 * others.length }, ...others);
    const from = (...units: string[]) => fc.string({ unit: fc.constantFrom(...units), maxLength: 5 });
    const text = from("a", " ", "ü", "\n", "\u0085", "\ufdd0", "\u{1fffe}", "😀", "é".repeat(128));
    const uri = from(
      "a",
      "/",
      "//",
      ":",
      "urn:",
      "%",
      "%20",
      "?",
      "#",
      "[::1]",
      " ",
      "@",
      "1",
      "\n",
      "a".repeat(600),
    );
    const mediaType = from("; ", ";", "a=b", 'a="b\\"c"', '"', " ", "=").map((rest) => `text/plain${rest}`);
    const name = fc.constantFrom(
      "a",
      "a1",
      "tenantId",
      "",
      "id",
      "time",
      "data",
      "dataschema",
      "weiridempotencykey",
      "n".repeat(257),
    );
    const value = fc.oneof(uri, text, fc.constantFrom(null, true, 1.5, -(2 ** 31), 2 ** 31, [], {}));
    const event = fc.record({
      type: usually(
        "t",
        text.map((rest) => `t${rest}`),
      ),
      source: usually("/shop", uri.filter(Boolean)),
      id: usually("1", text),
      subject: usually<string | null>(null, text),
      datacontenttype: usually<string | null>(null, mediaType, text),
      extensions: usually<unknown>(null, fc.dictionary(name, value, { maxKeys: 2 }), value),
    });
    const call = "select weir.record_event_bytes($1, $2, null, $3, $4, $5, $6)";
    await fc.assert(
      fc.property(event, async (given) => {
        const { type, source, datacontenttype, subject, id, extensions } = given;
        const values = [type, source, datacontenttype, subject, id, JSON.stringify(extensions)];
        const { ok } = admitRecordedEvent(
          { ...given, time: "2026-01-01T00:00:00Z", data: null },
          HIGHEST_LIMITS,
        );
        expect(await noticesOf(shop.app, call, values).catch(({ code }) => code)).toEqual(ok ? [] : "22023");
      }),
      { numRuns: 600 },
    );
  });

  it.each([
    ["'order service'", "source must be a URI-reference"],
    [`'/shop', extensions => '{"tenantId": "a"}'`, '"tenantId" must be lower-case letters'],
    ["'/shop', occurred_at => 'infinity'", "years 1 to 9999"],
    ["'/shop', to_jsonb(repeat('x', 1600000))", "at most 1572864 bytes"],
    [
      "'/shop', extensions => (select jsonb_object_agg(n, n) from generate_series(1, 257) n)",
      "at most 256 extensions",
    ],
  ])("is an error: %s", async (args, problem) => {
    await expect(shop.app.query(`select weir.record_event('t', ${args})`)).rejects.toThrow(problem);
    expect(await shop.count("outbox")).toBe(0);
  });

  it("fails a write to a watched table only in strict mode", async () => {
    await run("create table notes (id text primary key); select weir.watch_table('notes', '/shop', 'note')");
    const write = `set local weir.extensions = '{"customerId": "c1"}'; insert into notes values (random())`;
    expect(await noticesOf(shop.owner, write)).toEqual([expect.stringContaining("customerId")]);
    await run("select weir.set_strict(true)");
    await expect(run(write)).rejects.toThrow("customerId");
    await run("select weir.set_strict(false)");
    expect(await shop.count("outbox")).toBe(1);
  });

  it.each([
    ["WEIR_MAX_EVENT_SIZE", HIGHEST_LIMITS.eventBytes, "B"],
    ["WEIR_MAX_ID_SIZE", HIGHEST_LIMITS.idBytes, "B"],
    ["WEIR_MAX_SOURCE_SIZE", HIGHEST_LIMITS.sourceBytes, "B"],
    ["WEIR_MAX_SUBJECT_SIZE", HIGHEST_LIMITS.subjectBytes, "B"],
    ["WEIR_MAX_TYPE_SIZE", HIGHEST_LIMITS.typeBytes, "B"],
    ["WEIR_MAX_ATTRIBUTE_NAME_SIZE", HIGHEST_LIMITS.attributeNameBytes, "B"],
    ["WEIR_MAX_ATTRIBUTE_SIZE", HIGHEST_LIMITS.attributeValueBytes, "B"],
    ["WEIR_MAX_EXTENSIONS", HIGHEST_LIMITS.extensions, ""],
  ])("is not allowed by a higher %s", (setting, highest, unit) => {
    expect(() => loadConfig(["limits"], { [setting]: `${highest + 1}${unit}` })).toThrow(setting);
  });
});

describe("settings", () => {
  it("change while a writer's transaction is open, and block no writer until they commit", async () => {
    using writer = await begin(shop.app);
    await record(writer, { id: "open" });
    using changing = await begin(shop.owner);
    await changing.query("select weir.set_notify(false), weir.set_strict(true), weir.set_notify(true)");
    await record(shop.app, { id: "meanwhile" });
    expect(await shop.count("outbox")).toBe(1);
  });

  it("turn NOTIFY off and on", async () => {
    using listener = await begin(shop.owner);
    const heard: string[] = [];
    listener.on("notification", ({ payload }) => heard.push(payload || "recorded"));
    await listener.query("listen weir_outbox; commit");
    for (const enabled of [false, true]) {
      await run(`select weir.set_notify(${String(enabled)})`);
      await record(shop.app, { id: "1" });
      await shop.app.query(`notify weir_outbox, '${String(enabled)}'`);
    }
    await expect.poll(() => heard).toEqual(["false", "recorded", "true"]);
  });
});
