import { expect, test } from "vitest";

import { cloudEvent } from "../../sdk/index.ts";
import type { StandardSchema } from "../../sdk/schemas/schema.ts";

// What publishing sends with the same schemas in every validation library.

/** A schema of any library. Most libraries are installed only while the tests run, so they have no types here. */
// oxlint-disable-next-line typescript/no-explicit-any
export type Schema = any;
/** A value that a schema has accepted. */
export type Parsed = Schema;

/** How a library writes each kind of schema. A test is left out if the library lacks what it needs. */
export interface Kit {
  /** Makes a Standard Schema of a schema. */
  readonly standard: (schema: Schema) => StandardSchema;
  readonly string: Schema;
  readonly number: Schema;
  readonly unknown: Schema;
  readonly literal: (value: string) => Schema;
  readonly object: (fields: Record<string, Schema>) => Schema;
  readonly array: (item: Schema) => Schema;
  readonly record: (value: Schema) => Schema;
  /** A union whose branches differ in their field `kind`. */
  readonly tagged: (branches: Schema[]) => Schema;
  /** A union that takes the first branch that fits. */
  readonly union: (branches: Schema[]) => Schema;
  readonly transform: (schema: Schema, change: (value: Parsed) => unknown) => Schema;
  /** The schema inside each of the library's usual wrappers, such as `optional`. */
  readonly wrappers: (schema: Schema) => Schema[];
}

/** A private column. */
export const passwordHash = "SECRET";
export const WIDER_FIRST = "put the wider branch first";
export const NOT_SHOWN = "does not show whether it is a field";
export const REMOVED = "the schema declares this";

/** An output that the SDK cannot look into. */
export class Opaque {
  readonly #value: unknown;
  constructor(value: unknown) {
    this.#value = value;
  }
  reveal(): unknown {
    return this.#value;
  }
}

/** Renames an object's own keys from snake case. */
export function camelCase(value: Parsed): Record<string, unknown> {
  const rename = (key: string): string =>
    key.replaceAll(/_(.)/g, (_, letter: string) => letter.toUpperCase());
  return Object.fromEntries(Object.entries(value).map(([key, member]) => [rename(key), member]));
}

/** A record with more keys than the SDK would test one by one. */
export function manyOf(value: unknown): Record<string, unknown> {
  return Object.fromEntries(Array.from({ length: 1_200 }, (_, index) => [`Key_${index}`, value]));
}

/** The payload that is sent for this data. */
export function send(schema: StandardSchema, data: unknown): unknown {
  const options = { schemas: { t: schema }, logger: { warn() {}, error() {} } };
  const { value } = cloudEvent({ id: "1", time: new Date(), source: "/shop", type: "t", data }, options).data;
  return JSON.parse(typeof value === "string" ? value : new TextDecoder().decode(value as Uint8Array));
}

/** Defines the tests for one library. `load` is called while a test runs. */
export function testUnknownFields(
  load: () => Kit,
  { hasOrderedUnions = true }: { readonly hasOrderedUnions?: boolean } = {},
): void {
  const row = { id: "1", passwordHash };
  const sentRow = { id: "1" };

  function tools(): Kit & Tools {
    const kit = load();
    return {
      ...kit,
      sent: (schema, data) => send(kit.standard(schema), data),
      renamed: (fields) => kit.transform(kit.object(fields), camelCase),
      narrow: kit.object({ id: kit.string }),
      wide: kit.object({ id: kit.string, currency: kit.string }),
    };
  }

  test("a private column is left out at every depth", () => {
    const { sent, object, array, record, narrow } = tools();
    const schema = object({ user: narrow, all: array(narrow), byId: record(narrow) });
    const data = { passwordHash, user: row, all: [row, sentRow], byId: { a: row } };
    expect(sent(schema, data)).toEqual({ user: sentRow, all: [sentRow, sentRow], byId: { a: sentRow } });
  });

  test("a private column is left out inside every wrapper", () => {
    const { sent, object, wrappers, narrow } = tools();
    for (const wrapped of wrappers(narrow))
      expect(sent(object({ user: wrapped }), { user: row })).toEqual({ user: sentRow });
  });

  test("a renamed field is sent without its private column", () => {
    const { sent, renamed, narrow } = tools();
    expect(sent(renamed({ the_user: narrow }), { the_user: row, passwordHash })).toEqual({
      the_user: sentRow,
    });
  });

  test("a large renamed record is sent", () => {
    const { sent, renamed, record, number, unknown, narrow } = tools();
    const prices = { unit_prices: manyOf(1) };
    for (const value of [record(number), record(unknown), unknown])
      expect(sent(renamed({ unit_prices: value }), prices)).toEqual(prices);
    expect(sent(renamed({ by_id: record(narrow) }), { by_id: manyOf(row) })).toEqual({
      by_id: manyOf(sentRow),
    });
  });

  test("a field is sent although a transform turns its object into an instance of a class", () => {
    const { sent, transform, record, string, wide } = tools();
    const data = { id: "1", currency: "JPY" };
    const hide = (value: unknown) => new Opaque(value);
    expect(sent(transform(wide, hide), { ...data, passwordHash })).toEqual(data);
    expect(sent(transform(record(string), hide), data)).toEqual(data);
  });

  test("an object of which a transform keeps only one value is refused", () => {
    const { sent, transform, record, string, wide } = tools();
    const data = { id: "1", currency: "JPY" };
    for (const schema of [wide, record(string)])
      expect(() =>
        sent(
          transform(schema, ({ id }) => id),
          data,
        ),
      ).toThrow(`data: ${REMOVED}`);
  });

  test("a field that a transform removes from its object is refused", () => {
    const { sent, transform, wide } = tools();
    const schema = transform(wide, ({ id }) => ({ id }));
    expect(() => sent(schema, { id: "1", currency: "JPY" })).toThrow(`data.currency: ${REMOVED}`);
  });

  test("a column is left out although a transform adds a key of that name", () => {
    const { sent, transform, narrow } = tools();
    const schema = transform(narrow, (value) => ({ ...value, passwordHash: null, roles: [] }));
    expect(sent(schema, { ...row, roles: ["admin"] })).toEqual(sentRow);
  });

  test("a key of an untyped record that a transform hides is refused", () => {
    const { sent, transform, record, unknown } = tools();
    const schema = transform(record(unknown), (value) => new Opaque(value));
    expect(() => sent(schema, { a: 1 })).toThrow(new RegExp(`data\\.a: .*${NOT_SHOWN}`));
  });

  test("a column of another branch of a tagged union is left out", () => {
    const { sent, tagged, object, literal, string } = tools();
    const staff = object({ kind: literal("staff"), passwordHash: string });
    const schema = tagged([staff, object({ kind: literal("guest") })]);
    expect(sent(schema, { kind: "guest", passwordHash })).toEqual({ kind: "guest" });
  });

  if (!hasOrderedUnions) return;

  test("a field that only a later fitting branch has is refused", () => {
    const { sent, union, array, object, record, string, narrow, wide } = tools();
    const data = { id: "1", currency: "JPY" };
    expect(() => sent(union([narrow, wide]), data)).toThrow(new RegExp(`data\\.currency: .*${WIDER_FIRST}`));
    expect(() => sent(union([narrow, record(string)]), data)).toThrow(WIDER_FIRST);
    expect(() => sent(array(union([narrow, wide])), [sentRow, data])).toThrow("data[*].currency");
    const nested = union([object({ price: narrow }), object({ price: wide })]);
    expect(() => sent(nested, { price: data })).toThrow("data.price.currency");
  });

  test("a union sends the fields of the branch that it takes", () => {
    const { sent, union, renamed, record, narrow, wide } = tools();
    const data = { id: "1", currency: "JPY" };
    expect(sent(union([narrow, wide]), row)).toEqual(sentRow);
    expect(sent(union([wide, narrow]), { ...data, passwordHash })).toEqual(data);
    const prices = { by_id: manyOf(data) };
    expect(sent(renamed({ by_id: record(union([wide, narrow])) }), prices)).toEqual(prices);
  });

  test("a column of a branch that does not fit is left out", () => {
    const { sent, union, object, string, narrow, wide } = tools();
    expect(sent(union([object({ login: string, passwordHash: string }), narrow]), row)).toEqual(sentRow);
    expect(sent(union([wide, narrow]), { id: "1", currency: null })).toEqual(sentRow);
  });
}

interface Tools {
  readonly sent: (schema: Schema, data: unknown) => unknown;
  /** An object whose keys a transform renames. */
  readonly renamed: (fields: Record<string, Schema>) => Schema;
  /** An object with the field `id`. */
  readonly narrow: Schema;
  /** An object with the fields `id` and `currency`. */
  readonly wide: Schema;
}
