import { printedField } from "#core/filter/print.ts";

/** One member that a schema describes. */
export interface SchemaField {
  /** As a filter has it, such as `data.items[*].sku`. The members of a map are `.{key}`, which no filter has. */
  readonly path: string;
  /** The last part of the path, and how many members it is nested in. */
  readonly name: string;
  readonly depth: number;
  /** Such as "string or null", "date-time" or "array of object". */
  readonly type: string;
  readonly isRequired: boolean;
  readonly isInMap: boolean;
  readonly description: string;
  /** The first allowed values as JSON, if the schema lists them. */
  readonly values: readonly string[];
}

type Schema = Readonly<Record<string, unknown>>;

/** A subschema, and whether it always applies, unlike one branch of anyOf. */
interface Part {
  readonly schema: Schema;
  readonly isCertain: boolean;
}

/** The most fields that are listed. */
export const MAX_FIELDS = 2_000;
const MAX_DEPTH = 32;
/** Limits the work, which references can multiply. */
const MAX_STEPS = 500_000;
const MAX_VALUES = 1_000;

/** Lists the members that a JSON Schema describes, parents first. A schema that contains itself is listed once. */
export function fieldsOf(text: string): readonly SchemaField[] {
  const root: unknown = text === "" ? {} : JSON.parse(text);
  const fields: SchemaField[] = [];
  let budget = MAX_STEPS;

  /** Follows $ref, allOf, anyOf and oneOf. */
  function expand(schemas: readonly unknown[]): readonly Part[] {
    const queue = schemas.map((schema) => ({ schema, isCertain: schemas.length === 1 }));
    const parts = new Map<Schema, Part>();
    for (const { schema, isCertain } of queue) {
      if ((budget -= 1) < 0) break;
      if (!isSchema(schema) || parts.has(schema)) continue;
      parts.set(schema, { schema, isCertain });
      for (const each of [resolve(root, schema["$ref"]), ...listOf(schema["allOf"])])
        queue.push({ schema: each, isCertain });
      for (const each of [...listOf(schema["anyOf"]), ...listOf(schema["oneOf"])])
        queue.push({ schema: each, isCertain: false });
    }
    return [...parts.values()];
  }

  function typeOf(parts: readonly Part[], withItems = true): string {
    const [format] = valuesOf(parts, "format");
    const names = [...new Set(valuesOf(parts, "type").flat())].map((type) => {
      if (type === "string" && typeof format === "string") return format;
      if (type === "object" && mapValuesOf(parts).length > 0 && propertiesOf(parts).size === 0) return "map";
      const items = type === "array" && withItems ? typeOf(expand(valuesOf(parts, "items")), false) : "";
      return items === "" ? String(type) : `array of ${items.includes(" or ") ? `(${items})` : items}`;
    });
    return names.join(" or ");
  }

  function visit(
    all: readonly Part[],
    at: Pick<SchemaField, "path" | "depth" | "isInMap">,
    above: readonly Schema[],
  ): void {
    const parts = all.filter(({ schema }) => !above.includes(schema));
    if (parts.length === 0 || at.path.split("[*]").length + at.depth > MAX_DEPTH) return;
    const seen = [...above, ...parts.map(({ schema }) => schema)];
    const required = valuesOf(
      parts.filter(({ isCertain }) => isCertain),
      "required",
    ).flat();
    const add = (
      segment: string,
      schemas: readonly unknown[],
      isRequired: boolean,
      isInMap: boolean,
    ): void => {
      if (fields.length === MAX_FIELDS) return;
      const member = expand(schemas);
      const path = at.path + segment;
      const listed = valuesOf(member, "enum").flatMap((each) => listOf(each).slice(0, MAX_VALUES));
      const values = [...listed, ...valuesOf(member, "const")].map((value) => JSON.stringify(value));
      budget -= values.reduce((sum, { length }) => sum + Math.ceil(length / 100), 0);
      fields.push({
        path,
        name: segment.slice(1),
        depth: at.depth,
        type: typeOf(member) || (values.length > 0 ? "enum" : "any"),
        isRequired,
        isInMap,
        description: valuesOf(member, "description").find((each) => typeof each === "string") ?? "",
        values,
      });
      visit(member, { path, depth: at.depth + 1, isInMap }, seen);
    };
    for (const [name, schemas] of propertiesOf(parts)) {
      const segment = printedField({ kind: "data", path: [name] }).slice("data".length);
      add(segment, schemas, required.includes(name), at.isInMap);
    }
    if (mapValuesOf(parts).length > 0) add(".{key}", mapValuesOf(parts), false, true);
    visit(expand(valuesOf(parts, "items")), { ...at, path: `${at.path}[*]` }, seen);
  }

  visit(expand([root]), { path: "data", depth: 0, isInMap: false }, []);
  return fields;
}

function valuesOf(parts: readonly Part[], keyword: string): unknown[] {
  return parts.map(({ schema }) => schema[keyword]).filter((value) => value !== undefined);
}

function propertiesOf(parts: readonly Part[]): ReadonlyMap<string, readonly unknown[]> {
  const entries = valuesOf(parts, "properties")
    .filter(isSchema)
    .flatMap((each) => Object.entries(each));
  return new Map(
    [...Map.groupBy(entries, ([name]) => name)].map(([name, all]) => [name, all.map(([, each]) => each)]),
  );
}

function mapValuesOf(parts: readonly Part[]): readonly Schema[] {
  const byPattern = valuesOf(parts, "patternProperties")
    .filter(isSchema)
    .flatMap((each) => Object.values(each));
  return [...valuesOf(parts, "additionalProperties"), ...byPattern].filter(isSchema);
}

function resolve(root: unknown, ref: unknown): unknown {
  if (typeof ref !== "string" || !/^#(\/|$)/.test(ref)) return undefined;
  const keys = decodeURIComponent(ref).split("/").slice(1);
  return keys.reduce(
    (parent: unknown, key) =>
      (parent as Schema | undefined)?.[key.replaceAll("~1", "/").replaceAll("~0", "~")],
    root,
  );
}

function isSchema(value: unknown): value is Schema {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function listOf(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}
