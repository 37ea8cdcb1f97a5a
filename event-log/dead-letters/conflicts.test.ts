import { expect, test } from "vitest";

import { encodeStructuredJson, STRUCTURED_JSON } from "#core/cloudevents/structured-json.ts";
import { type DeadLetter } from "#core/dead-letters/dead-letter.ts";
import { timestampFrom } from "#core/encoding/timestamp.ts";
import { type CloudEvent, type StoredEvent } from "#core/event.ts";
import { idempotencyKeyOf } from "#core/idempotency-key.ts";

import { decodeRecord } from "../record.ts";
import { asReplayed, withNewIdentity } from "./conflicts.ts";

const text = (value: string) => ({ bytes: new TextEncoder().encode(value), protoType: undefined });
const keyed = (key: string) => ({ extensions: new Map([["weiridempotencykey", key]]) });

const CONFLICT: StoredEvent = {
  event: {
    id: "inv-7",
    source: "/shop",
    type: "paid",
    subject: undefined,
    time: timestampFrom(1_800_000_000, 0),
    datacontenttype: "application/json",
    dataschema: undefined,
    extensions: new Map(),
    data: text('{"b":1,"a":12345678901234567890}'),
  },
  acceptTime: 1_800_000_000_000,
  principal: "alice",
  traceParent: undefined,
  traceState: undefined,
  position: { topic: "events", partition: 0, offset: 7n },
};

const renamed = (changes: Partial<CloudEvent> = {}): CloudEvent =>
  withNewIdentity({ ...CONFLICT, event: { ...CONFLICT.event, ...changes } }).event;

test("different conflicts get different ids, and the derivation does not change", () => {
  const changes: Partial<CloudEvent>[] = [
    {},
    { type: "sent" },
    { subject: "s" },
    { data: undefined },
    { data: text("") },
    { datacontenttype: "text/plain" },
    { dataschema: "https://shop.example/paid" },
    { time: timestampFrom(1_800_000_000, 1) },
    { extensions: new Map([["tenant", "b"]]) },
  ];
  expect(new Set(changes.map((each) => renamed(each).id)).size).toBe(changes.length);
  expect(renamed().id).toMatchInlineSnapshot(`"inv-7-conflict-95cc351159f72c24"`);
});

test("copies of a conflict by key get one key, whatever their id and time", () => {
  const keyOf = (changes: Partial<CloudEvent>) => idempotencyKeyOf(renamed({ ...keyed("k"), ...changes }));
  expect(keyOf({})).toMatch(/^k-conflict-[0-9a-f]{16}$/);
  expect(keyOf({ id: "other", time: timestampFrom(1_900_000_000, 5) })).toBe(keyOf({}));
  expect(keyOf({ data: text("{}") })).not.toBe(keyOf({}));
  expect(idempotencyKeyOf(renamed())).toBeUndefined();
});

test("a long id or key stays within its limit, in whole characters, and distinct", () => {
  const [one, other] = ["1", "2"].map((last) =>
    renamed({ id: "😀".repeat(127) + last, ...keyed("😀".repeat(63) + last) }),
  );
  expect(one!.id).toMatch(/^(😀){121}-conflict-[0-9a-f]{16}$/u);
  expect(idempotencyKeyOf(one!)).toMatch(/^(😀){57}-conflict-[0-9a-f]{16}$/u);
  expect(one!.id).not.toBe(other!.id);
  expect(idempotencyKeyOf(one!)).not.toBe(idempotencyKeyOf(other!));
});

test("a conflict in structured mode is replayed with its exact payload and its principal", () => {
  const { position, acceptTime: timestamp, event } = CONFLICT;
  const letter: DeadLetter = {
    reason: "CONFLICT",
    detail: "",
    group: "persist",
    position,
    timestamp,
    attempt: 0,
    key: null,
    headers: [
      ["content-type", text(STRUCTURED_JSON).bytes],
      ["weir-principal", text("alice").bytes],
    ],
    value: encodeStructuredJson(event),
    time: event.time!,
  };
  const decoded = decodeRecord({ ...asReplayed(letter, letter), ...position });
  expect(decoded).toEqual({ ok: true, value: withNewIdentity(CONFLICT) });
  expect(asReplayed(letter, { reason: "UNPERSISTABLE" })).toBe(letter);
});
