/** The source text of schemas, for each library. */
export interface Library {
  readonly imports: string;
  /** Makes a schema of a whole event. */
  readonly root: (source: string) => string;
  /** Makes a schema of an object with these members, given as source text. */
  readonly object: (members: string) => string;
  /** A member that is optional and has a transform. */
  readonly addition: string;
  /** Schemas whose JSON Schema says everything. */
  readonly understood: readonly string[];
  readonly others: readonly string[];
}

const lines = (text: string): readonly string[] => text.trim().split(/\n\s*/);

export const LIBRARIES: Readonly<Record<string, Library>> = {
  zod: {
    imports: 'import { z } from "zod";',
    root: (source) => source,
    object: (members) => `z.object({ ${members} })`,
    addition: "b: z.string().trim().optional()",
    understood: lines(`
      z.string()
      z.string().min(2)
      z.string().startsWith("h")
      z.string().regex(/^[a-z]+$/)
      z.email()
      z.url()
      z.iso.duration()
      z.iso.datetime({ offset: true })
      z.number()
      z.enum(["a", "b"])
      z.coerce.date()
      z.coerce.bigint()
      z.coerce.bigint().default(1n)
      z.coerce.bigint().default(2n)
      z.coerce.date().nullable()
      z.coerce.date().or(z.null())
      z.union([z.number(), z.coerce.date()])
      z.union([z.coerce.date(), z.number()])
      z.union([z.boolean(), z.coerce.bigint().readonly()])
      z.union([z.coerce.bigint().readonly(), z.boolean()])
      z.union([z.literal("a").default("a"), z.literal(1).default(1)])
      z.union([z.literal(1).default(1), z.literal("a").default("a")])
      z.union([z.object({}), z.object({ x: z.number() })])
      z.union([z.object({ x: z.number() }), z.object({})])
      z.union([z.number(), z.string()])
      z.string().regex(/^\\p{L}+$/u)
      z.string().regex(/^\\p{L}+$/)
      z.string().regex(/^..$/)
      z.string().regex(/a/)
      z.string().regex(/a/y)
      z.number().default(1)
      z.number().meta({ id: "Size", title: "Size", examples: [1], deprecated: true, owner: "shop" })
      z.number().nullable().default(Infinity)
      z.number().nullable().default(null)
      z.object({ x: z.number().default(1) }).default({})
      z.object({ x: z.number().default(1) }).prefault({})
      z.object({ x: z.number(), constructor: z.string().optional() })
      z.tuple([z.string(), z.number()])
      z.tuple([z.string(), z.number().optional()])
      z.tuple([z.string()], z.number())
      z.record(z.string(), z.number())
      z.record(z.enum(["x"]), z.number().default(1))
      z.partialRecord(z.enum(["x"]), z.number().default(1))
      z.object({ x: z.number().default(1) })
      z.object({ x: z.number().default(1) }).partial()
      z.object({ x: z.number().default(1).exactOptional() })
      z.ipv6()
      z.cidrv6()
      z.object({ x: z.number() })
      z.looseObject({ x: z.number() })`),
    others: lines(`
      z.string().pipe(z.enum(["a", "b"]))
      z.string().pipe(z.enum(["a"]))
      z.string().pipe(z.enum(["a"])).meta({ id: "Code" }).optional()
      z.string().transform((x) => x.length)
      z.string().transform((x) => x.length * 2)
      z.string().transform((x) => x.length).default(1)
      z.string().transform((x) => x.length).default(2)
      z.string().transform(BigInt).default(0n)
      z.string().trim().default(" a ")
      z.string().trim().prefault(" a ")
      z.string().trim().email()
      z.string().email().trim()
      z.string().toLowerCase().email()
      z.string().regex(/^[a-z]+$/i)
      z.url().startsWith("h")
      z.number().catch(0)
      z.number().catch(1)
      z.number().catch(0).nullable()
      z.number().catch(0).meta({ id: "Count" })
      z.number().catch((context) => context.issues.length)
      z.coerce.number().min(1)
      z.coerce.date().min(new Date(0))
      z.coerce.date().min(new Date(2e12))
      z.coerce.date().max(new Date())
      z.number().catch(0).or(z.null())
      z.union([z.object({ x: z.literal(1).catch(1) }), z.object({ x: z.literal(2).catch(2) })])
      z.union([z.object({ x: z.literal(2).catch(2) }), z.object({ x: z.literal(1).catch(1) })])
      z.number().optional().meta({ default: 1 })
      z.number().max(5).meta({ maximum: 9 })
      z.number().max(1).meta({ maximum: 9 })
      z.number().max(1).optional().meta({ maximum: 9 })
      z.number().max(5).optional().meta({ maximum: 9 })
      z.number().meta({ type: ["number", "string"] })
      z.string().min(2, { when: () => false })
      z.preprocess((x) => String(x), z.string())
      z.custom()
      z.custom((x) => typeof x === "string")
      z.custom((x) => typeof x === "number")
      z.record(z.number().min(5), z.number())
      z.record(z.number().min(1), z.number())
      z.looseRecord(z.enum(["x"]), z.number())
      z.object({ x: z.number().transform(String) }).default({ x: "1" })
      z.object({ x: z.number().transform(String) }).default({ x: "2" })
      z.object({ x: z.number() }).refine(({ x }) => x > 0).and(z.object({}))
      z.object({ x: z.number() }).refine(({ x }) => x > 1).and(z.object({}))
      z.unknown().pipe(z.object({ x: z.number().max(1) }))
      z.unknown().pipe(z.object({ x: z.number().max(0) }))
      z.unknown().pipe(z.object({ x: z.string().catch("a") }))
      z.unknown().pipe(z.object({ x: z.string().catch("b") }))`),
  },
  Valibot: {
    imports: 'import { toStandardJsonSchema } from "@valibot/to-json-schema"; import * as v from "valibot";',
    root: (source) => `toStandardJsonSchema(${source})`,
    object: (members) => `v.object({ ${members} })`,
    addition: "b: v.optional(v.pipe(v.string(), v.trim()))",
    understood: lines(`
      v.string()
      v.pipe(v.string(), v.minLength(2), v.brand("Name"), v.description("A name"))
      v.pipe(v.string(), v.email())
      v.pipe(v.string(), v.url())
      v.pipe(v.string(), v.isoDate())
      v.pipe(v.string(), v.isoTime())
      v.pipe(v.string(), v.isoTimestamp())
      v.pipe(v.string(), v.hexColor())
      v.pipe(v.string(), v.hash(["crc32"]))
      v.pipe(v.string(), v.regex(/^[a-z]+$/))
      v.optional(v.string())
      v.number()
      v.pipe(v.number(), v.multipleOf(2))
      v.optional(v.nullable(v.number()), 1)
      v.optional(v.array(v.string()), () => [])
      v.array(v.string())
      v.array(v.lazy(() => v.string()))
      v.union([v.number(), v.string()])
      v.union([v.object({}), v.array(v.string())])
      v.union([v.array(v.string()), v.object({})])
      v.tuple([v.union([v.optional(v.string(), "a"), v.optional(v.number(), 1)])])
      v.tuple([v.union([v.optional(v.number(), 1), v.optional(v.string(), "a")])])
      v.optional(v.nullable(v.number()), Infinity)
      v.optional(v.nullable(v.number()), null)
      v.optional(v.number(), 1)
      v.pipe(v.number(), v.metadata({ title: "Size", owner: "shop" }))
      v.pipe(v.string(), v.regex(/^..$/))
      v.object({ x: v.number(), constructor: v.optional(v.string()) })
      v.record(v.string(), v.number())
      v.object({ x: v.optional(v.number(), 1) })
      v.partial(v.object({ x: v.optional(v.number(), 1) }))
      v.exactOptional(v.optional(v.number(), 1))
      v.tuple([v.string()])
      v.strictTuple([v.string(), v.number()])
      v.tupleWithRest([v.string()], v.number())
      v.object({ x: v.number() })`),
    others: lines(`
      v.pipe(v.string(), v.transform((x) => x.length))
      v.pipe(v.string(), v.transform((x) => x.length), v.maxValue(9))
      v.pipe(v.string(), v.transform((x) => x.length), v.maxValue(1))
      v.pipe(v.string(), v.picklist(["a", "b"]))
      v.pipe(v.string(), v.picklist(["a"]))
      v.pipe(v.string(), v.trim(), v.email())
      v.pipe(v.string(), v.email(), v.trim())
      v.pipe(v.string(), v.rfcEmail())
      v.pipe(v.string(), v.isoDateTime())
      v.pipe(v.string(), v.regex(/^[a-z]+$/i))
      v.pipe(v.string(), v.check((x) => x.length > 1))
      v.pipe(v.string(), v.check((x) => x.length > 2))
      v.pipe(v.number(), v.multipleOf(3), v.multipleOf(2))
      v.fallback(v.number(), 0)
      v.fallback(v.number(), 1)
      v.fallback(v.pipe(v.number(), v.minValue(1)), 0)
      v.pipe(v.fallback(v.number(), 0), v.minValue(1))
      v.nullable(v.fallback(v.number(), 0))
      v.union([v.fallback(v.number(), 0), v.null()])
      v.union([v.null(), v.fallback(v.number(), 0)])
      v.pipe(v.optional(v.number()), v.metadata({ default: 1 }))
      v.pipe(v.number(), v.maxValue(5), v.metadata({ maximum: 9 }))
      v.pipe(v.number(), v.maxValue(1), v.metadata({ maximum: 9 }))
      v.pipe(v.string(), v.regex(/^..$/u))
      v.pipe(v.string(), v.regex(/^[a-z]+$/y))
      v.nullish(v.number(), 1)
      v.optional(v.pipe(v.string(), v.toNumber()))
      v.array(v.pipe(v.string(), v.toNumber()))
      v.array(v.lazy(() => v.pipe(v.string(), v.toNumber())))
      v.union([v.number(), v.pipe(v.string(), v.toNumber())])
      v.record(v.string(), v.pipe(v.number(), v.toString()))
      v.object({ x: v.fallback(v.optional(v.number()), 1) })
      v.partial(v.object({ x: v.fallback(v.optional(v.number()), 1) }))
      v.record(v.picklist(["x"]), v.number())
      v.tuple([v.pipe(v.string(), v.toNumber())])
      v.looseTuple([v.string()])
      v.required(v.object({ x: v.optional(v.number()) }))
      v.custom((x) => typeof x === "string")
      v.custom((x) => typeof x === "number")`),
  },
  ArkType: {
    imports: 'import { scope, type } from "arktype";',
    root: (source) => `type(${source})`,
    object: (members) => `{ ${members} }`,
    addition: '"b?": "string.trim"',
    understood: lines(`
      "string"
      "string >= 2"
      "string.email"
      "string.uuid"
      /^[a-z]+$/
      "1 < number.integer <= 5"
      "'a' | 'b' | null"
      "string[]"
      "number | string"
      "Record<string, number>"
      ["string", "number"]
      ["string", "number?"]
      ["string", "...", "number[]"]
      { x: "number" }
      { x: "number = 1" }
      { x: ["unknown", "=", Infinity] }
      { x: ["unknown", "=", null] }
      [["unknown", "=", null]]
      { x: "number", "constructor?": "string" }
      type("number").configure({ description: "a size", examples: [1] })
      /^..$/
      scope({ node: { x: "number", "next?": "node" } }).export().node`),
    others: lines(`
      "string.trim"
      "string.lower"
      "string.trim |> string.uuid"
      "string.trim |> string.email"
      "string.url"
      "string.date"
      "string.numeric.parse"
      "string.trim[]"
      "number | string.trim"
      /^[a-z]+$/i
      /^[a-f]+$/i
      /^..$/u
      { "x?": type("number").configure({ default: 1 }) }
      [["unknown", "=", Infinity]]
      type("number <= 5").configure({ jsonSchema: { type: "number" } })
      type("number <= 1").configure({ jsonSchema: { type: "number" } })
      type("string").narrow((x) => x.length > 1)
      type("string").narrow((x) => x.length > 2)
      type("string").pipe((x) => x.length, type("number < 9"))
      type("string").pipe((x) => x.length, type("number < 2"))
      ["string.trim", "number"]
      ["...", "string[]", "number"]
      ["...", "string[]", "'b'"]
      { "[string > 1]": "string" }
      { "[string > 0]": "string" }
      { "+": "delete", x: "number" }
      type({ x: "number" }).narrow(({ x }) => x > 1)
      scope({ node: { x: "number", "next?": "node" } }).export().node.narrow(({ x }) => x > 1)
      scope({ node: { x: ["number", "=>", String], "next?": "node" } }).export().node`),
  },
};

/** Values that tell those schemas apart. `undefined` stands for a missing one. */
export const VALUES: readonly unknown[] = [
  [undefined, null, true, 0, 1, 2, 6, 1.5],
  ["", "a", "b", "hi", "xyz", "AB", " a ", "17", " 0x1F", "😀", "#aaBBcc", "ABCDEF01"],
  ["a@example.com", " a@example.com ", "A@example.com", "a@localhost", "a!b@example.com"],
  ["https://example.com/?a[]=1", "https://bücher.example", "0b0f8d2e-3c1a-4e0b-9d57-6a1c2f3e4d5b"],
  ["2026-01-31", "2026-02-30", "2026-01-31T09:30", "2026-01-31 09:30:00 +01", "2026-01-31T09:30:00Z"],
  ["09:30", "Jan 31, 2026", "PT1.5S", "::ffff:10.0.0.1", "::ffff:10.0.0.0/120"],
  [[], [" 1"], [" a", 1], ["a", "b"], ["a", 1, 2], {}, { x: 1 }, { x: 2 }, { 3: 1 }],
].flat();
