import { assert, describe, expect, test } from "vitest";

import { encodeStructuredJson, STRUCTURED_JSON } from "#core/cloudevents/structured-json.ts";
import { type DeadLetter, decodeDeadLetter, encodeDeadLetter } from "#core/dead-letters/dead-letter.ts";
import { timestampFrom } from "#core/encoding/timestamp.ts";
import { toErased } from "#core/erasures/erased.ts";
import { type CloudEvent, type StoredEvent } from "#core/event.ts";
import { deriveKey, idempotencyKeyOf } from "#core/idempotency-key.ts";

import { decodeRecord } from "../record.ts";
import { asReplayed, type FindKeyOwners, withNewId } from "./conflicts.ts";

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

const changed = (changes: Partial<CloudEvent>): StoredEvent => ({
  ...CONFLICT,
  event: { ...CONFLICT.event, ...changes },
});
const renamed = (changes: Partial<CloudEvent> = {}): CloudEvent =>
  withNewId(changed(changes), { idCoversKept: true }).event;

function letterOf({ position, acceptTime: timestamp, event, principal }: StoredEvent): DeadLetter {
  return {
    reason: "CONFLICT",
    detail: "",
    group: "persist",
    position,
    timestamp,
    attempt: 0,
    key: null,
    headers: [
      ["content-type", text(STRUCTURED_JSON).bytes],
      ["weir-principal", text(principal).bytes],
    ],
    value: encodeStructuredJson(event),
    time: event.time!,
  };
}

const allTaken: FindKeyOwners = async () => [changed({ type: "other" })];

async function replayOf(letter: DeadLetter, findOwners = allTaken): Promise<StoredEvent> {
  const read = decodeDeadLetter(encodeDeadLetter(letter).value);
  assert(read.ok);
  const decoded = decodeRecord({ ...(await asReplayed(read.value, letter, findOwners)), ...letter.position });
  assert(decoded.ok);
  return decoded.value;
}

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

test("a source's kept query is part of the id, unless 0.5.0 wrote the dead letter", async () => {
  const fromSource = changed({ source: "/sources/in", extensions: new Map([["providerquery", "shop=b"]]) });
  const letter = letterOf({ ...fromSource, principal: "sources/in" });
  expect((await replayOf(letter)).event.id).toBe("inv-7-conflict-95cc351159f72c24");
  expect((await replayOf({ ...letter, idCoversKept: true })).event.id).toMatchInlineSnapshot(
    `"inv-7-conflict-248b0d41ec70e550"`,
  );
});

const NEW_KEY = "k-conflict-11ad87356bc8b421";
const keyOf = async (changes: Partial<CloudEvent>, findOwners?: FindKeyOwners) =>
  idempotencyKeyOf((await replayOf(letterOf(changed({ ...keyed("k"), ...changes })), findOwners)).event);

test("copies of a conflict by key get one key, whatever their id and time", async () => {
  expect(await keyOf({})).toBe(NEW_KEY);
  expect(await keyOf({ id: "other", time: timestampFrom(1_900_000_000, 5) })).toBe(NEW_KEY);
  expect(await keyOf({ data: text("{}") })).not.toBe(NEW_KEY);
  expect(await keyOf({ extensions: new Map() })).toBeUndefined();
});

test.each<[string, string, Record<string, StoredEvent>]>([
  [
    "equal JSON has it",
    "k",
    { k: changed({ ...keyed("k"), data: text('{"a":12345678901234567890, "b":1}') }) },
  ],
  ["an erased event has it", "k", { k: toErased(CONFLICT, 1) }],
  ["it is free, but an earlier replay got a new one", NEW_KEY, { [NEW_KEY]: changed(keyed(NEW_KEY)) }],
])("if %s, the key k is replayed as %s", async (_, expected, owners) => {
  expect(await keyOf({}, async (events) => events.map(({ event }) => owners[idempotencyKeyOf(event)!]))).toBe(
    expected,
  );
});

describe("a conflict with a derived key", () => {
  const key = deriveKey("paid", undefined, "inv-7");
  const byUser = (user: string, weiridempotencykey = key, more = {}) => ({
    extensions: new Map(Object.entries({ ...more, user, weiridempotencykey })),
  });
  const ownedBy =
    (...owners: readonly StoredEvent[]): FindKeyOwners =>
    async (events) =>
      events.map(({ event }) =>
        owners.find((owner) => idempotencyKeyOf(owner.event) === idempotencyKeyOf(event)),
      );
  const ann = changed(byUser("ann"));

  test("gets a new key for each set of attributes, whatever its trace and time", async () => {
    const bob = await keyOf(byUser("bob"), ownedBy(ann));
    expect(new Set([key, bob, await keyOf(byUser("carol"), ownedBy(ann))]).size).toBe(3);
    const retry = { ...byUser("bob", key, { traceparent: "t" }), time: timestampFrom(1_900_000_000, 5) };
    expect(await keyOf(retry, ownedBy(ann))).toBe(bob);
  });

  test("gets a new key for each time, if the key was copied", async () => {
    const keyAt = async (seconds: number) => {
      const letter = letterOf(changed({ ...byUser("ann"), time: timestampFrom(seconds, 0) }));
      const headers = [...letter.headers, ["weir-copied-key", text("true").bytes] as const];
      return idempotencyKeyOf((await replayOf({ ...letter, headers }, ownedBy(ann))).event);
    };
    const keys = await Promise.all([1_900_000_000, 1_900_000_000, 1_900_000_001].map(keyAt));
    expect(keys[1]).toBe(keys[0]);
    expect(new Set([key, ...keys]).size).toBe(3);
  });

  test("keeps the key under which 0.13.0 stored its replay, which no other conflict gets", async () => {
    const storedKey = `${key}-conflict-cc190661ff91eaeb`;
    const owners = ownedBy(
      ann,
      changed({ id: "inv-7-conflict-0123456789abcdef", ...byUser("bob", storedKey) }),
    );
    expect(await keyOf(byUser("bob"), owners)).toBe(storedKey);
    expect([key, storedKey]).not.toContain(await keyOf(byUser("carol"), owners));
  });
});

test("a long id or key stays within its limit, in whole characters, and distinct", async () => {
  const conflicts = ["1", "2"].map((last) =>
    changed({ id: "😀".repeat(127) + last, ...keyed("😀".repeat(63) + last) }),
  );
  const [one, other] = await Promise.all(
    conflicts.map(async (each) => (await replayOf(letterOf(each))).event),
  );
  expect(one!.id).toMatch(/^(😀){121}-conflict-[0-9a-f]{16}$/u);
  expect(idempotencyKeyOf(one!)).toMatch(/^(😀){57}-conflict-[0-9a-f]{16}$/u);
  expect(one!.id).not.toBe(other!.id);
  expect(idempotencyKeyOf(one!)).not.toBe(idempotencyKeyOf(other!));
});

test("a conflict in structured mode is replayed with its exact payload and its principal", async () => {
  const letter = letterOf(CONFLICT);
  expect(await replayOf(letter)).toEqual(withNewId(CONFLICT, letter));
  expect(await asReplayed(letter, { reason: "UNPERSISTABLE" }, allTaken)).toBe(letter);
});
