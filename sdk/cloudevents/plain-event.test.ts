import { create } from "@bufbuild/protobuf";
import { expect, test } from "vitest";
import { EventSchema, ReceiptSchema } from "../gen/weir/v1/event_pb.ts";
import { attributeOf, dataOf } from "./read-message.ts";
import { fromNewEvent, type NewEvent, toPlainEvent, toPlainReceipt, withDerivedKey } from "./plain-event.ts";

const BASE = { source: "/shop", type: "t" };

test("fills in a new UUID and the time", () => {
  const [first, second] = [fromNewEvent(BASE), fromNewEvent(BASE)];
  expect(first.id).toMatch(/^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/);
  expect(second.id).not.toBe(first.id);
  expect(attributeOf(first, "time")).toMatch(/^\d{4}-.*Z$/);
});

test("leaves out an extension whose value is undefined", () => {
  const { attributes } = fromNewEvent({ ...BASE, extensions: { tenant: undefined, retry: false } });
  expect(Object.keys(attributes)).toEqual(["time", "retry"]);
});

test("sends the idempotency key as an extension", () => {
  const event = fromNewEvent({ ...BASE, idempotencyKey: "order-1-paid" });
  expect(attributeOf(event, "weiridempotencykey")).toBe("order-1-paid");
});

test("a plain receipt survives JSON with every digit of its offset", () => {
  const position = { topic: "events", partition: 1, offset: 2n ** 53n + 1n };
  const receipt = create(ReceiptSchema, {
    name: "n",
    partitionKey: "k",
    position,
    acceptTime: { seconds: 1n },
  });
  expect(JSON.parse(JSON.stringify(toPlainReceipt(receipt)))).toEqual({
    name: "n",
    partitionKey: "k",
    position: { ...position, offset: "9007199254740993" },
    acceptTime: "1970-01-01T00:00:01.000Z",
  });
});

test.each([
  [{ amount: 120 }, '{"amount":120}', "application/json"],
  [null, "null", "application/json"],
  [0, "0", "application/json"],
  ['{ "a": 1 }', '{ "a": 1 }', undefined],
  [new Uint8Array([0x61]).buffer, "a", undefined],
])("sends %j as %s", (data, text, type) => {
  const event = fromNewEvent({ ...BASE, data });
  expect([new TextDecoder().decode(dataOf(event)), attributeOf(event, "datacontenttype")]).toEqual([
    text,
    type,
  ]);
});

test.each([
  [{ ...BASE, payload: {} }, 'Unknown key "payload"'],
  [
    { ...BASE, time: 1_790_000_000_000 },
    "time must be a Date, a Temporal.Instant or ZonedDateTime, or an RFC 3339 string",
  ],
  ["/shop", "Expected an object"],
  [{ type: "t" }, "source must be a string"],
  [{ ...BASE, id: 17 }, "id must be a string"],
  [{ ...BASE, idempotencyKey: 17 }, "idempotencyKey must be a string"],
  [{ ...BASE, idempotencyKey: "a", extensions: { weiridempotencykey: "b" } }, "set only one of them"],
  [{ ...BASE, data: new Map() }, "data must be a string, bytes or a JSON value"],
  [{ ...BASE, data: {}, datacontenttype: "text/csv" }, "not a JSON media type"],
])("rejects %j", (event, message) => {
  expect(() => fromNewEvent(event as NewEvent)).toThrow(message);
});

const NUMBERS =
  '[[-1234567890123456789,1152921504606846976],1e18,1000000000000000000,9007199254740992,9007199254740993.0,0.10000000000000000001,"a 9007199254740993"]';

test.each([
  [{ data: { a: [1] } }, { data: { a: [1] }, dataJson: '{"a":[1]}' }],
  [{ data: null }, { data: null, dataJson: "null" }],
  [{ data: "[ 9007199254740993 ]" }, { data: ["9007199254740993"], dataJson: "[ 9007199254740993 ]" }],
  [
    { data: NUMBERS },
    {
      data: [
        ["-1234567890123456789", "1152921504606846976"],
        1e18,
        1e18,
        2 ** 53,
        2 ** 53,
        0.1,
        "a 9007199254740993",
      ],
      dataJson: NUMBERS,
    },
  ],
  [{ data: "{9007199254740993:1}" }, { dataText: "{9007199254740993:1}" }],
  [{ data: "[1]" }, { data: [1], dataJson: "[1]" }],
  [{ data: "[1]", datacontenttype: "text/plain" }, { dataText: "[1]" }],
  [{ data: "{", datacontenttype: "application/json" }, { dataText: "{" }],
  [{ data: new Uint8Array([0xff]) }, { dataBase64: "/w==" }],
  [{}, {}],
])("reads %j as %j, which survives JSON", (given, payload) => {
  const cloudEvent = fromNewEvent({ ...BASE, ...given, extensions: { tenant: "eu" } });
  const timeText = "2026-11-01T10:30:00+01:00";
  const event = toPlainEvent(create(EventSchema, { cloudEvent, timeText, receiveTime: { seconds: 1n } }));
  const { data, dataJson, dataText, dataBase64 } = event;
  expect({ data, dataJson, dataText, dataBase64 }).toEqual(payload);
  expect(event).toMatchObject({ ...BASE, time: timeText, receiveTime: "1970-01-01T00:00:01.000Z" });
  expect(event.extensions).toEqual({ tenant: "eu" });
  expect(JSON.parse(JSON.stringify(event))).toStrictEqual(event);
});

test("a derived key stays on its own event and that event's replay, and is not copied to another event", () => {
  const suffix = "-conflict-0123456789abcdef";
  const key = withDerivedKey({ ...BASE, id: "a" }).idempotencyKey!;
  const keptFor = (id: string, given: string): unknown =>
    withDerivedKey({ ...BASE, id, extensions: { weiridempotencykey: given } }).extensions![
      "weiridempotencykey"
    ];
  expect(keptFor("a", key)).toBe(key);
  expect(keptFor(`a${suffix}`, key + suffix)).toBe(key + suffix);
  expect(keptFor("b", key)).toBeUndefined();
  expect(keptFor("b", key + suffix)).toBeUndefined();
  expect(keptFor("b", `order-1${suffix}`)).toBe(`order-1${suffix}`);
});
