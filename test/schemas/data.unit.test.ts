import { create, toBinary } from "@bufbuild/protobuf";
import { anyPack, DurationSchema } from "@bufbuild/protobuf/wkt";
import { createRouterTransport } from "@connectrpc/connect";
import { describe, expect, test } from "vitest";
import { z } from "zod";

import { compileSchema } from "#json-schema/compile.ts";
import { messageToJsonSchema } from "#json-schema/protobuf.ts";

import { cloudEvent, type CloudEventInit, createWeirClient, type EventSchemas } from "../../sdk/index.ts";
import { recordEventStatement } from "../../sdk/outbox.ts";
import { createTestClient, createTestOutbox, signWebhook } from "../../sdk/testing.ts";
import { verifyWebhook } from "../../sdk/webhook.ts";
import { compileOrder } from "../support/event-types/order.ts";
import { captureWarnings } from "./warnings.ts";

const Order = compileOrder();
const Item = Order.field["items"]!.message!;
const schemas: EventSchemas = {
  order: Order,
  mail: z.object({ to: z.array(z.string()).transform((all) => all.join()), retries: z.number().default(3) }),
  text: z.string(),
  ping: z.undefined(),
  dated: z.object({ at: z.date() }),
  slow: z.string().refine(async () => true),
  big: z.string().transform(BigInt),
};
class Money {
  readonly #cents = 5;
  get cents(): number {
    return this.#cents;
  }
}
const BASE = { id: "1", source: "/shop", time: new Date() };

async function publish(type: string, data: unknown) {
  const weir = createTestClient({ schemas });
  await weir.publish({ ...BASE, type, data });
  return weir.published[0]!;
}

/** Reads the event of a producer without schemas. */
async function receive(type: string, data: CloudEventInit["data"], datacontenttype?: string) {
  const weir = createTestClient({ schemas });
  await weir.ingest.createEvent({ event: cloudEvent({ ...BASE, type, data, datacontenttype }) });
  return weir.published[0]!;
}

describe("publishing", () => {
  test.each([
    ["mail", { to: ["a", "b"] }, '{"to":["a","b"]}', { to: "a,b", retries: 3 }],
    ["text", "17", '"17"', "17"],
    ["ping", undefined, undefined, undefined],
    ["constructor", { oops: 1 }, '{"oops":1}', { oops: 1 }],
  ])("sends the input of the type %s, and a reader gets the output", async (type, input, sent, output) => {
    const { dataJson, data } = await publish(type, input);
    expect([dataJson, data]).toEqual([sent, output]);
  });

  test("writes a message with its defaults and safe integers as numbers, which its JSON Schema allows", async () => {
    const init = {
      weightGrams: 2n ** 53n - 1n,
      items: [{ sku: "17", cents: 2n ** 53n }],
      stock: { a: -1n },
      due: { seconds: 1n },
      limit: 5n,
      notes: { weightGrams: "1" },
      extra: anyPack(Item, create(Item, { cents: 7n })),
      payment: { case: "voucher", value: {} },
    };
    const { data, dataJson } = await publish("order", init);
    const json: unknown = JSON.parse(dataJson!);
    expect(json).toEqual({
      count: 0,
      weightGrams: 9007199254740991,
      kind: "KIND_UNSPECIFIED",
      items: [{ sku: "17", cents: "9007199254740992" }],
      stock: { a: -1 },
      due: "1970-01-01T00:00:01Z",
      limit: 5,
      notes: { weightGrams: "1" },
      extra: { "@type": "type.googleapis.com/shop.Item", sku: "", cents: 7 },
      voucher: { sku: "", cents: 0 },
    });
    expect(data).toEqual(create(Order, init));
    expect((await publish("order", data)).dataJson).toBe(dataJson);

    const validate = compileSchema(JSON.stringify(messageToJsonSchema(Order)));
    expect(validate(json)).toEqual([]);
    expect(validate({ replaces: { items: [{ cents: -1 }], limit: "x" } }).map(({ field }) => field)).toEqual([
      "data.replaces.items[0].cents",
      "data.replaces.limit",
    ]);
  });

  test.each<[problem: string, type: string, data: unknown]>([
    ["data.to[1]: ", "mail", { to: ["a", 1] }],
    ["data.at: ", "dated", { at: new Date() }],
    ["The schema is asynchronous", "slow", "a"],
    ["data: missing", "order", undefined],
    ["data: expected Object, got String", "order", "{}"],
    ["data: expected shop.OrderPlaced, got shop.Item", "order", create(Item)],
    ["data.count: ", "order", { count: 1.5 }],
    ["data.count: ", "order", { count: { a: 1 } }],
    ["data.kind: ", "order", { kind: "GIFT" }],
    ["data.items[1].cents: ", "order", { items: [{}, { cents: -1n }] }],
    ["data.items[1].sku: ", "order", create(Order, { items: [{}, { sku: 1 }] })],
    ["data.items: expected Array, got Set", "order", { items: new Set([{}]) }],
    ["data.stock: expected Object, got Map", "order", { stock: new Map() }],
    ["data.replaces.due: expected a Timestamp", "order", { replaces: { due: new Date() } }],
    ["data.notes.a: expected a plain object", "order", { notes: { a: new Money() } }],
    ["data.stock: expected a plain object", "order", { stock: new Money() }],
    ["data.notes.a[0]: expected Object, got Date", "order", { notes: { a: [new Date()] } }],
    ["data.payment: expected { case, value }", "order", { payment: { card: "1" } }],
    ["data.payment.value: missing", "order", { payment: { case: "card" } }],
    ["data.weightGrams: expected a bigint", "order", { weightGrams: 2 ** 60 }],
    ["data.limit: expected a bigint", "order", { limit: -(2 ** 53) }],
    ["data.payment.value.sku: ", "order", { payment: { case: "voucher", value: { sku: 1 } } }],
  ])("rejects with %j", async (problem, type, data) => {
    await expect(publish(type, data)).rejects.toMatchObject({
      name: "TypeError",
      message: expect.stringContaining(`schema. ${problem}`),
    });
  });

  test("warns of a member that a message leaves out", async () => {
    const warnings = captureWarnings();
    await publish("order", { weight_grams: 1n });
    expect(warnings).toEqual([expect.stringContaining("data.weight_grams is left out")]);
  });

  test.each([
    ["a client", createWeirClient({ transport: createRouterTransport(() => {}), schemas })],
    ["the test client", createTestClient({ schemas })],
  ])("a publisher of %s refuses data that does not fit", async (_, weir) => {
    await using publisher = weir.publisher();
    const event = cloudEvent({ ...BASE, type: "mail", data: Buffer.from("{}") });
    await expect(publisher.publish(event)).rejects.toMatchObject({
      reason: "SCHEMA_MISMATCH",
      message: expect.stringContaining("data.to: "),
    });
  });

  test("recordEventStatement rejects a mistake", () => {
    const event = { ...BASE, type: "mail", data: {} };
    expect(() => recordEventStatement(event, { schemas })).toThrow("data.to: ");
    expect(() => recordEventStatement(event, schemas as never)).toThrow('Unknown key "order"');
  });
});

describe("reading", () => {
  test.each([
    ['{"weight_grams": "12", "kind": 1, "count": "3", "due": null}', { weightGrams: 12n, kind: 1, count: 3 }],
    [
      '{"card": "\\" 1", "stock": {"a": -9007199254740993}}',
      { payment: { case: "card", value: '" 1' }, stock: { a: -9007199254740993n } },
    ],
    ['{"items": [{"cents": 18446744073709551615}]}', { items: [{ cents: 2n ** 64n - 1n }] }],
    ['{"weight_grams": "1e3", "limit": 1.2e1}', { weightGrams: 1000n, limit: 12n }],
    ['{"added": 1}', {}],
  ])("takes the ProtoJSON %s", async (text, init) => {
    captureWarnings();
    expect((await receive("order", text)).data).toEqual(create(Order, init));
  });

  test.each(["application/protobuf", "application/x-protobuf; messageType=a", undefined])(
    "takes a binary message as %s, even if it is valid UTF-8",
    async (mediaType) => {
      for (const count of [1, 200]) {
        const message = create(Order, { count });
        expect((await receive("order", toBinary(Order, message), mediaType)).data).toEqual(message);
      }
    },
  );

  test("takes proto_data only of the schema's message", async () => {
    const weir = createTestClient({ schemas });
    for (const schema of [Order, Item]) {
      const data = { case: "protoData", value: anyPack(schema, create(schema)) } as const;
      await weir.ingest.createEvent({ event: { ...cloudEvent({ ...BASE, type: "order" }), data } });
    }
    expect(weir.published).toMatchObject([
      { data: { count: 0 } },
      { dataError: expect.stringContaining("shop.Item") },
    ]);
  });

  test.each([
    ["data.to: ", "mail", '{"oops":1}'],
    ["data: expected JSON", "ping", "hi"],
    ["data: expected JSON or", "order", "hi"],
    ["data: ", "order", "[]"],
    ["data: ", "order", Buffer.of(0xff)],
    ['data.stock."a b": ', "order", '{"stock": {"a": 1, "a b": 1.5}}'],
    ["The schema is asynchronous, or one of its functions threw", "big", '"x"'],
  ])("gives no data, and says %j", async (problem, type, data) => {
    const event = await receive(type, data);
    expect(event).not.toHaveProperty("data");
    expect(event.dataError).toContain(`schema. ${problem}`);
  });

  test("verifyWebhook parses the data, and a mismatch is the receiver's error, so that it is retried", async () => {
    const secret = `whsec_${btoa("s".repeat(32))}`;
    const options = { secret, schemas };
    const valid = await signWebhook({ ...BASE, type: "order", data: { weightGrams: 1n } }, options);
    expect((await verifyWebhook(valid, options)).data).toMatchObject({ weightGrams: 1n });
    const invalid = await signWebhook({ ...BASE, type: "mail", data: {} }, { secret });
    await expect(verifyWebhook(invalid, options)).rejects.toThrow(TypeError);
    await expect(verifyWebhook(valid, { ...options, format: "thin" })).rejects.toThrow("Leave out schemas");
  });
});

test.each([[new Map()], [Order], [{ a: undefined }], [{ a: { type: "object" } }]])(
  "rejects what is no map of schemas (%#)",
  (invalid) => {
    expect(() => createTestClient({ schemas: invalid as never })).toThrow(/^schemas.* must be/);
  },
);

describe("without a schema", () => {
  const circular: object[] = [];
  circular.push({ back: circular });

  test.each([
    [create(DurationSchema), "data is a Protobuf message: add the type's schema to the option schemas"],
    [{ ids: [1n] }, "data.ids[0] is a BigInt: convert it"],
    [circular, "data[0].back is a circular reference"],
    [new Set(), "a Set: convert it with Array.from"],
  ])("what cannot be sent is named, with a remedy (%#)", async (data, message) => {
    await expect(publish("plain", data)).rejects.toThrow(message);
  });

  class Price extends Money {}
  class Token {
    readonly #text = "a";
    reveal(): string {
      return this.#text;
    }
  }
  const compiledCents = new WeakMap<object, number>();
  class Compiled {
    constructor() {
      compiledCents.set(this, 5);
    }
    get cents(): number | undefined {
      return compiledCents.get(this);
    }
  }

  test.each([Money, Price, Token, Compiled])(
    "an instance with only private fields is rejected: $name",
    async (Class) => {
      const loss = `is an instance of ${Class.name}, whose fields are private`;
      await expect(publish("plain", { total: new Class() })).rejects.toThrow(TypeError);
      await expect(publish("plain", { all: [new Class()] })).rejects.toThrow(`data.all[0] ${loss}`);
      await expect(publish("plain", new Class())).rejects.toThrow(`data ${loss}`);
    },
  );

  test("an instance is sent if it has toJSON, a public field or no state", async () => {
    class Written extends Money {
      toJSON(): number {
        return this.cents;
      }
    }
    class Account extends Token {
      readonly id = 1;
    }
    class Patch {
      declare readonly note?: string;
      get isEmpty(): boolean {
        return this.note === undefined;
      }
      describe(): string {
        return `${this.#countFields()} changes`;
      }
      #countFields(): number {
        return Object.keys(this).length;
      }
    }
    const data = [new Written(), new Account(), new Patch(), Object.create(null)];
    expect((await publish("plain", data)).dataJson).toBe('[5,{"id":1},{},{}]');
  });

  test("what JSON would misrepresent is rejected", async () => {
    const shared = { at: new Date(), url: new URL("http://localhost"), none: undefined };
    await publish("lossy", [shared, shared]);
    const data = {
      tags: new Set(["a"]),
      ratio: NaN,
      all: [new Map(), Promise.resolve(), new Error("a"), /a/, { $typeName: "a.B" }],
    };
    const message = await publish("lossy", data).then(String, String);
    expect(message.match(/data\S+(?= is)/g)).toEqual([
      "data.tags",
      "data.ratio",
      ...data.all.map((_, index) => `data.all[${index}]`),
    ]);
  });
});

describe("keys that the schema lacks", () => {
  const user = z.object({ id: z.number() });
  const [row, sent] = [{ id: 1, passwordHash: "x" }, { id: 1 }];
  const renaming = z.object({ the_user: user, size: z.number().default(10) });
  const changing = {
    ref: z.string().default(() => crypto.randomUUID()),
    at: z.any().default(() => new Date()),
  };

  test.each<[string, z.ZodType, unknown, unknown]>([
    ["at every depth", z.object({ all: z.array(user) }), { all: [row, row], b: 1 }, { all: [sent, sent] }],
    ["but not in a loose object", z.looseObject({ user }), { user: row, b: 1 }, { user: sent, b: 1 }],
    ["whatever their values", user, { id: 1, roles: new Set() }, sent],
    ["beside defaults that change", user.extend(changing), row, sent],
    ["in a union", z.union([z.object({ id: z.string(), passwordHash: z.string() }), user]), row, sent],
    [
      "but not a renamed field, even with its default",
      renaming.transform((each) => [each.the_user, each.size]),
      { the_user: row, size: 10, b: 1 },
      { the_user: sent, size: 10 },
    ],
    ["but not what a transform reads", z.any().transform((each) => new Map(Object.entries(each))), row, row],
  ])("are left out %s", async (_, schema, data, expected) => {
    captureWarnings();
    const weir = createTestClient({ schemas: { t: schema } });
    await weir.publish({ ...BASE, type: "t", data });
    expect(weir.published[0]!.dataJson).toBe(JSON.stringify(expected));
  });

  test("are sent by no call, and named once", async () => {
    const warnings: string[] = [];
    const options = {
      schemas: { t: user },
      logger: { warn: (text: string) => warnings.push(text), error() {} },
    };
    const event = { ...BASE, type: "t" as const, data: row };
    const [weir, outbox] = [createTestClient(options), createTestOutbox(options)];
    await weir.publisher().publish(event);
    await weir.publisher().publish(cloudEvent(event, options));
    await outbox.record(null, event);
    const texts = [...weir.published, ...outbox.recorded].map(({ dataJson }) => dataJson);
    texts.push(atob(recordEventStatement(event, options).values[2]!));
    expect(texts).toEqual(Array.from({ length: 4 }, () => '{"id":1}'));
    expect(warnings).toEqual([expect.stringContaining("data.passwordHash is left out")]);
  });

  test.each(["mail", "order"])("make a publisher refuse a message of the type %s", async (type) => {
    captureWarnings();
    const event = cloudEvent({ ...BASE, type, data: { to: [], passwordHash: "x" } });
    await expect(createTestClient({ schemas }).publisher().publish(event)).rejects.toMatchObject({
      reason: "SCHEMA_MISMATCH",
      message: expect.stringContaining("data.passwordHash"),
    });
  });

  test("make a publisher refuse a message with a field that a union ignores", async () => {
    const weir = createTestClient({ schemas: { t: z.union([user, user.extend({ name: z.string() })]) } });
    const event = cloudEvent({ ...BASE, type: "t", data: { id: 1, name: "a" } });
    await expect(weir.publisher().publish(event)).rejects.toMatchObject({
      reason: "SCHEMA_MISMATCH",
      message: expect.stringContaining("put the wider branch first"),
    });
  });

  test.each<[string, z.ZodType]>([
    ["1234567890123456789", z.string()],
    ["1152921504606846976", z.coerce.bigint()],
    ["-0.0", z.number()],
  ])(
    "are found in a message beside the number %s, which JavaScript would write differently",
    async (n, id) => {
      const weir = createTestClient({ schemas: { t: z.object({ id }) } });
      const send = (data: string) =>
        weir
          .publisher()
          .publish(cloudEvent({ ...BASE, type: "t", data, datacontenttype: "application/json" }));
      await expect(send(`{"id":${n},"passwordHash":"x"}`)).rejects.toMatchObject({
        reason: "SCHEMA_MISMATCH",
        message: expect.stringContaining("data.passwordHash"),
      });
      await send(`{"id":${n}}`);
      expect(weir.published.map(({ dataJson }) => dataJson)).toEqual([`{"id":${n}}`]);
    },
  );
});
