import * as fc from "fast-check";
import { expect, test } from "vitest";
import { z } from "zod";

import { cloudEvent } from "../../sdk/index.ts";
import { recordEventStatement } from "../../sdk/outbox.ts";
import { createTestClient, createTestOutbox } from "../../sdk/testing.ts";
import { camelCase, manyOf, type Parsed, passwordHash, REMOVED, send } from "./unknown-fields.suite.ts";

// A field that a schema declares, and that its own pipe or transform removes. unknown-fields.suite.ts has the other libraries.

const text = z.string();
const user = z.object({ id: text });
const account = user.extend({ passwordHash: text });
const redacted = account.pipe(user as Parsed);
const withRole = account.extend({ role: text.default("user") });
const row = { id: "1", passwordHash };
const omitHash = (value: Parsed): unknown =>
  Object.fromEntries(Object.entries(value).filter(([key]) => key !== "passwordHash"));

test.each<[string, z.ZodType, unknown, string]>([
  ["a pipe", redacted, row, "data.passwordHash"],
  ["a transform", account.transform(omitHash), row, "data.passwordHash"],
  ["a pipe, beside an undeclared column", redacted, { ...row, salt: "x" }, "data.passwordHash"],
  ["a catch", z.object({ user: account.nullable().catch(null) }), { user: { ...row, id: 1 } }, "data.user"],
  ["the catch of a list", z.array(account).nullable().catch(null), [{ ...row, id: 1 }], "data"],
  [
    "the catch of one item in nested lists",
    z.array(z.object({ users: z.array(account.nullable().catch(null)) })),
    [{ users: [row] }, { users: [{ ...row, id: 1 }] }],
    "data[*].users[*]",
  ],
  [
    "a pipe in a list whose nulls are filtered out",
    z.array(redacted.nullable()).transform((all) => all.filter(Boolean)),
    [null, row],
    "data[*].passwordHash",
  ],
  [
    "a transform in a filtered list, in one of whose items it is null",
    z.array(user.extend({ passwordHash: text.nullable() })).transform((all) => all.slice(1).map(omitHash)),
    [{ id: "2", passwordHash: null }, row],
    "data[*].passwordHash",
  ],
  ["a transform that keeps only one value", account.transform(({ id }) => id), row, "data"],
  [
    "a transform that lifts one value out of an object",
    z.object({ user: account }).transform((order) => ({ id: order.user.id })),
    { user: row },
    "data.user",
  ],
  [
    "a transform that wraps the other fields",
    account.transform(({ id }) => ({ user: { id } })),
    row,
    "data.passwordHash",
  ],
  ["a pipe in a record", z.record(text, redacted), { a: row }, "data.a.passwordHash"],
  [
    "a pipe in a renamed field",
    z.object({ the_user: redacted, the_size: z.number() }).transform(camelCase),
    { the_user: row, the_size: 1 },
    "data.the_user.passwordHash",
  ],
  [
    "a pipe in a field that gets another name",
    z.object({ user: redacted }).transform((order) => ({ buyer: order.user })),
    { user: row },
    "data.user.passwordHash",
  ],
  [
    "a transform that renames the other fields",
    z.object({ user_id: text, passwordHash: text }).transform((each) => camelCase(omitHash(each))),
    { user_id: "1", passwordHash },
    "data.passwordHash",
  ],
  [
    "one branch of a union, while another item keeps a field of that name",
    z.array(z.union([account.extend({ id: z.literal("2") }), redacted])),
    [row, { ...row, id: "2" }],
    "data[*].passwordHash",
  ],
  [
    "a pipe in a reversed list in which only some items have the field",
    z.array(account.partial().pipe(user as Parsed)).transform((all) => all.toReversed()),
    [{ id: "2" }, row],
    "data[*].passwordHash",
  ],
  [
    "a transform, if it is named like a key that Valibot skips",
    user.extend({ prototype: text }).transform(({ id }) => ({ id })),
    { id: "1", prototype: "x" },
    "data.prototype",
  ],
  ["a transform, beside a default", withRole.transform(omitHash), row, "data.passwordHash"],
  [
    "a pipe, beside a default",
    withRole.pipe(withRole.omit({ passwordHash: true }) as Parsed),
    row,
    "data.passwordHash",
  ],
  [
    "a pipe whose second stage has a default",
    account.pipe(user.extend({ role: text.default("user") }) as Parsed),
    row,
    "data.passwordHash",
  ],
  [
    "a transform that renames the other fields, one of which has a default inside",
    account
      .extend({ the_owner: z.object({ the_role: text.default("user") }) })
      .transform((each) => camelCase(omitHash(each))),
    { ...row, the_owner: {} },
    "data.passwordHash",
  ],
  [
    "a transform that copies a missing field",
    account.extend({ name: text.optional() }).transform(({ id, name }) => ({ id, label: name })),
    row,
    "data.passwordHash",
  ],
  [
    "a transform that also replaces a null",
    account.extend({ name: z.null() }).transform(({ id }) => ({ id, label: "none" })),
    { name: null, ...row },
    "data.passwordHash",
  ],
])("refuses a field that is removed by %s", (_, schema, data, path) => {
  expect(() => send(schema, data)).toThrow(`${path}: ${REMOVED}`);
});

test.each<[string, z.ZodType, unknown]>([
  [
    "a rename with a conversion",
    z.object({ cents: z.number() }).transform(({ cents }) => ({ euros: cents / 100 })),
    { cents: 250 },
  ],
  [
    "a conversion whose result a second stage validates",
    z
      .object({ cents: z.number() })
      .transform(({ cents }) => ({ euros: cents / 100 }))
      .pipe(z.object({ euros: z.number().optional() }) as Parsed),
    { cents: 250 },
  ],
  [
    "a conversion by a codec",
    z.codec(z.object({ cents: z.number() }), z.object({ euros: z.number() }), {
      decode: ({ cents }) => ({ euros: cents / 100 }),
      encode: ({ euros }) => ({ cents: euros * 100 }),
    }),
    { cents: 250 },
  ],
  [
    "an empty string that becomes undefined",
    z.object({ a: text.transform((a) => a || undefined) }),
    { a: "" },
  ],
  [
    "a null that a transform leaves out",
    z
      .object({ user_id: text, note: text.nullable() })
      .transform(({ user_id, note }) => ({ userId: user_id, ...(note !== null && { note }) })),
    { user_id: "1", note: null },
  ],
  [
    "a former name, whose value a transform moves to the missing field",
    z
      .object({ email: text.optional(), mail: text })
      .transform(({ email, mail }) => ({ email: email ?? mail })),
    { mail: "a" },
  ],
  [
    "a field that moves to a missing field of another",
    z
      .object({ user: user.extend({ name: text.optional() }), name: text })
      .transform((each) => ({ user: { name: each.name, ...each.user } })),
    { user: { id: "1" }, name: "a" },
  ],
  [
    "a zero that becomes undefined under another name, beside a missing field",
    z
      .object({ size: z.number(), note: text.optional() })
      .transform(({ size, ...rest }) => ({ ...rest, count: size || undefined })),
    { size: 0 },
  ],
  [
    "a field that a preprocess converts to a declared one",
    z.preprocess(({ euros }: Parsed) => ({ cents: euros * 100 }), z.object({ cents: z.number() })),
    { euros: 2 },
  ],
  [
    "an old version that a union converts to the new one",
    z.union([
      z.object({ cents: z.number() }),
      z.object({ euros: z.number() }).transform(({ euros }) => ({ cents: euros * 100 })),
    ]),
    { euros: 2 },
  ],
  ["a masked value, as it was given", account.transform((each) => ({ ...each, passwordHash: "*" })), row],
  ["the only value of an object, if it is unwrapped", user.transform(({ id }) => id), { id: "1" }],
  [
    "an object that becomes an instance of a class",
    z.object({ seconds: z.number(), nanos: z.number() }).transform(({ seconds }) => new Date(seconds * 1000)),
    { seconds: 1, nanos: 0 },
  ],
  ["fields that are wrapped", account.transform((each) => ({ account: each })), row],
  ["fields that are unwrapped", z.object({ account }).transform((each) => each.account), { account: row }],
  [
    "a field that moves into another",
    z.object({ user, name: text }).transform((each) => ({ user: { ...each.user, name: each.name } })),
    { user: { id: "1" }, name: "a" },
  ],
  [
    "an output that contains itself",
    account.transform((each) => {
      const wrapper = { each: { ...each, parent: {} } };
      wrapper.each.parent = wrapper;
      return wrapper;
    }),
    row,
  ],
  ["a record whose keys are all renamed", z.record(text.toLowerCase(), user), manyOf({ id: "1" })],
])("sends %s", (_, schema, data) => {
  expect(send(schema, data)).toEqual(data);
});

test("the length of a list does not decide whether a removed field is refused", () => {
  const withList = z.object({ id: text, passwordHash: z.array(text) }).transform(omitHash);
  const splitting = account.transform(({ id }) => ({ parts: id.split(",") }));
  const filtered = z.array(redacted).transform((all) => all.filter(({ id }: Parsed) => id !== ""));
  for (const length of [0, 1, 3]) {
    const blanks = Array.from({ length }, () => "");
    expect(() => send(withList, { id: "1", passwordHash: blanks })).toThrow(REMOVED);
    expect(() => send(splitting, { id: blanks.join(), passwordHash })).toThrow(REMOVED);
    expect(() => send(filtered, [...blanks.map((id) => ({ id, passwordHash })), row])).toThrow(REMOVED);
  }
});

test("a list that is wrapped, sorted or filtered is sent, whatever its items are", async () => {
  const item = z.object({
    rank: z.number(),
    note: text.optional(),
    owner: account.partial().nullable().optional(),
    tags: z.array(account.partial()).transform((all) => all.filter(({ id }) => id !== "")),
  });
  type Items = z.output<typeof item>[];
  const changes = [
    (all: Items) => all.toReversed(),
    (all: Items) => all.toSorted((a, b) => a.rank - b.rank),
    (all: Items) => all.filter(({ rank }) => rank > 0),
    (all: Items) => all.filter(({ note }) => note === undefined).toReversed(),
    (all: Items) => [{ rank: 0 }, ...all],
  ];
  const word = fc.constantFrom("", "a");
  const anyAccount = fc.record({ id: word, passwordHash: word }, { requiredKeys: [] });
  const anyItem = fc.record(
    {
      rank: fc.nat(2),
      note: word,
      owner: fc.option(anyAccount),
      tags: fc.array(anyAccount, { maxLength: 2 }),
    },
    { requiredKeys: ["rank", "tags"] },
  );
  const schemas = changes.map((change) =>
    z.object({ id: text, all: z.array(item).transform(change) }).transform((order) => ({ order })),
  );
  const lists = changes.map((change) => z.array(item).transform(change));
  const property = fc.property(fc.array(anyItem, { maxLength: 5 }), (all) => {
    for (const schema of lists) expect(send(schema, all)).toEqual(all);
    for (const schema of schemas) expect(send(schema, { id: "1", all })).toEqual({ id: "1", all });
  });
  await fc.assert(property, { numRuns: 200 });
});

test("no call sends a removed field, and the error does not quote it", async () => {
  const options = { schemas: { t: account.transform(omitHash) } };
  const event = { id: "1", time: new Date(), source: "/shop", type: "t" as const, data: row };
  const weir = createTestClient(options);
  const outbox = createTestOutbox(options);
  const calls = [
    async () => weir.publish(event),
    async () => weir.publisher().publish(event),
    async () => weir.publisher().publish(cloudEvent(event)),
    async () => outbox.record(null, event),
    async () => recordEventStatement(event, options),
    async () => cloudEvent(event, options),
  ];
  for (const call of calls) {
    const message = await call().then(() => "sent", String);
    expect(message).toContain(`data.passwordHash: ${REMOVED}`);
    expect(message).not.toContain(passwordHash);
  }
  expect([...weir.published, ...outbox.recorded]).toEqual([]);
});
