import { randomUUID } from "node:crypto";
import { create, setExtension } from "@bufbuild/protobuf";
import { anyPack } from "@bufbuild/protobuf/wkt";
import { describe, expect, test } from "vitest";
import { z } from "zod";

import { cloudEvent } from "../../sdk/index.ts";
import type { EventSchema, SchemaOptions } from "../../sdk/schemas/schema.ts";
import { createTestClient, signWebhook } from "../../sdk/testing.ts";
import { verifyWebhook } from "../../sdk/webhook.ts";
import { compileProtos } from "../support/event-types/order.ts";
import { captureWarnings } from "./warnings.ts";

const registry = compileProtos({
  "bill.proto": `edition = "2023";
    import "google/protobuf/any.proto";
    import "google/protobuf/duration.proto";
    import "google/protobuf/struct.proto";
    import "google/protobuf/timestamp.proto";
    enum Kind { KIND_UNSPECIFIED = 0; }
    message Line { int64 amount_cents = 1 [features.field_presence = IMPLICIT]; bool test = 2; extensions 100 to 199; }
    message Bill {
      repeated Line lines = 1;
      Kind kind = 2;
      repeated Kind kinds = 3;
      map<string, Kind> by_name = 4;
      oneof choice { Kind chosen = 5; }
      google.protobuf.Any extra = 6;
      google.protobuf.Struct notes = 7;
      double ratio = 8;
      google.protobuf.Timestamp due = 9;
      google.protobuf.Duration term = 10;
      map<int64, Line> by_id = 11;
    }`,
  "other.proto": `edition = "2023"; import "bill.proto"; message Refund { int64 id = 1; } extend Line { int64 tax = 100; }`,
});
const Bill = registry.getMessage("Bill")!;
const Line = registry.getMessage("Line")!;
const BASE = { id: "1", source: "/shop", time: new Date() };

/** A client with an event type of its own, because a process gives each warning once. */
function clientOf(schema: EventSchema, options: SchemaOptions = {}) {
  const type: string = randomUUID();
  const weir = createTestClient({ ...options, schemas: { [type]: schema } });
  return {
    async read(data: string) {
      await weir.ingest.createEvent({ event: cloudEvent({ ...BASE, type, data }) });
      return weir.published.at(-1)!;
    },
    async publish(data: unknown) {
      await weir.publish({ ...BASE, type, data });
      return weir.published.at(-1)!;
    },
  };
}

describe("a schema that differs from the producer's", () => {
  test.each([
    ['{"items":[],"kinds":[],"by_name":{},"byId":{}}', "data.lines", "data.lines"],
    ['{"lines":[{},{"cents":4200},{"price":1}]}', "data.lines[1].amountCents", "data.lines[*].amountCents"],
    ['{"extra":{"@type":"a/Line","cents":1}}', "data.extra.amountCents", "data.extra.amountCents"],
    ['{"kind":"NEW"}', "data.kind", "data.kind"],
    ['{"kinds":["NEW","NEWER"]}', "data.kinds[0]", "data.kinds[*]"],
    ['{"byName":{"a":"NEW","b":"NEW"}}', "data.byName.a", "data.byName[*]"],
    ['{"chosen":"NEW"}', "data.chosen", "data.chosen"],
    ['{"kind":7}', "data.kind", "data.kind"],
    ['{"lines":[{"amountCents":" "}]}', "data.lines[0].amountCents", "data.lines[*].amountCents"],
    ['{"byId":{" ":{}}}', "data.byId", "data.byId"],
    ['{"ratio":"0x10"}', "data.ratio", "data.ratio"],
    ['{"due":"2026-02-30T00:00:00Z"}', "data.due", "data.due"],
    ['{"term":"1s 500ms"}', "data.term", "data.term"],
  ])(
    "reads %s with one warning if strict is false, and not at all if it is true",
    async (text, path, warnedPath) => {
      const warnings = captureWarnings();
      const [lenient, strict] = [clientOf(Bill, { strict: false }), clientOf(Bill, { strict: true })];
      for (let count = 0; count < 2; count++) {
        expect(await lenient.read(text)).toHaveProperty("data");
        expect((await strict.read(text)).dataError).toContain(`schema. ${path}: `);
      }
      expect(warnings).toEqual([expect.stringContaining(`${warnedPath}: `)]);
    },
  );

  test.each([
    '{"lines":[{"amountCents":0,"added":1},{"amount_cents":null,"added":1},{}]}',
    '{"extra":{"@type":"a/Line"},"notes":{"kind":"NEW"},"kinds":[0,"KIND_UNSPECIFIED"]}',
    '{"lines":[{"amountCents":"9007199254740993"}],"ratio":9007199254740992}',
    '{"kind":null,"ratio":"-1.5e3","due":"2028-02-29T00:00:00.5+01:00","term":"-1.5s","byId":{"-1":{}}}',
  ])("finds no mistake in %s", async (text) => {
    const warnings = captureWarnings();
    expect(await clientOf(Bill, { strict: true }).read(text)).toHaveProperty("data");
    expect(warnings).toEqual([]);
  });

  test("fails by default only if a value would be lost or changed", async () => {
    captureWarnings();
    const weir = clientOf(Bill);
    for (const text of ['{"kind":"NEW"}', '{"kinds":["NEW"]}', '{"due":"2026-02-30T00:00:00Z"}'])
      expect((await weir.read(text)).dataError).toContain("has no value");
    expect((await weir.read('{"kind":7}')).data).toMatchObject({ kind: 7 });
    // A producer that omits default values has added a field.
    expect(await weir.read('{"lines":[{"added":1}]}')).toHaveProperty("data");
  });

  test("fails a strict webhook", async () => {
    const secret = `whsec_${btoa("s".repeat(32))}`;
    const request = await signWebhook({ ...BASE, type: "line", data: { cents: 4200 } }, { secret });
    await expect(verifyWebhook(request, { secret, schemas: { line: Line }, strict: true })).rejects.toThrow(
      'no field "cents"',
    );
  });
});

test("only a field without presence is written with its default", async () => {
  expect((await clientOf(Line).publish({})).dataJson).toBe('{"amountCents":0}');
});

test.each(["strict", "registry"])("an invalid %s is rejected", (key) => {
  expect(() => clientOf(Line, { [key]: "yes" })).toThrow(`${key} must be`);
});

describe("from a file that is not imported", () => {
  test("an Any needs the registry", async () => {
    const Refund = registry.getMessage("Refund")!;
    const bill = create(Bill, { extra: anyPack(Refund, create(Refund, { id: 1n })) });
    expect((await clientOf(Bill, { registry }).publish(bill)).data).toEqual(bill);
    await expect(clientOf(Bill).publish(bill)).rejects.toThrow("Add it to the option registry");
  });

  test("an extension is exact with the registry, and left out with a warning without it", async () => {
    const warnings = captureWarnings();
    const line = create(Line);
    setExtension(line, registry.getExtension("tax")!, 9007199254740993n);
    const text = '{"[tax]":9007199254740993}';
    expect((await clientOf(Line, { registry }).publish(line)).data).toEqual(line);
    expect((await clientOf(Line, { registry }).read(text)).data).toEqual(line);
    await clientOf(Line).publish(line);
    await clientOf(Bill).publish({ extra: anyPack(Line, line) });
    await clientOf(Line, { strict: true }).read(text);
    expect(warnings).toEqual(
      ["Field 100 of data ", "Field 100 of data.extra ", "[tax]"].map((part) =>
        expect.stringContaining(part),
      ),
    );
  });
});

describe("large integers", () => {
  test.each([5n, 2n ** 53n + 1n, 2n ** 60n, -1234567890123456800n, 10n ** 400n + 1n])(
    "are published and read exactly (%#)",
    async (id) => {
      const warnings = captureWarnings();
      const client = clientOf(z.array(z.coerce.bigint()));
      expect((await client.publish([id])).data).toEqual([id]);
      expect((await client.read(`[${id},${id - 1n}]`)).data).toEqual([id, id - 1n]);
      expect((await clientOf(z.coerce.string()).read(`${id}`)).data).toBe(`${id}`);
      expect(warnings).toEqual([]);
    },
  );

  test.each<[string, string, EventSchema]>([
    ["[9007199254740993]", "data[0]", z.array(z.number())],
    ["[9007199254740993]", "data[0]", z.array(z.coerce.number())],
    ['["9007199254740993"]', "data[0]", z.array(z.coerce.number())],
    ["[1e23]", "data[0]", z.array(z.coerce.bigint())],
    ["[9007199254740993.0]", "data[0]", z.array(z.coerce.bigint())],
    ["[1234567890123456800]", "data[0]", z.array(z.number().transform(BigInt))],
    ['{"ratio":9007199254740993}', "data.ratio", Bill],
    ['{"notes":{"ids":[9007199254740993]}}', "data.notes.ids[0]", Bill],
  ])("%s does not fit a schema that would round it (%#)", async (text, path, schema) => {
    expect((await clientOf(schema).read(text)).dataError).toContain(`schema. ${path}: `);
  });

  test("large doubles fit, and so does an integer that the schema leaves out", async () => {
    const sizes = [6.02e23, 2 ** 60, 1e16, 1 / 3];
    const text = `{"sizes":${JSON.stringify(sizes)},"id":9007199254740993}`;
    expect((await clientOf(z.object({ sizes: z.array(z.number()) })).read(text)).data).toEqual({ sizes });
  });
});
