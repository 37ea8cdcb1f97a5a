import { COMPUTED_DEFAULT } from "../../lib/json-schema/omitted-rules.ts";

/** A schema of zod, or one of its checks. A string format is its own first check. */
export interface ZodPart {
  readonly _zod: { readonly def: ZodDefinition };
}

interface ZodDefinition {
  readonly type?: string;
  readonly check?: string;
  readonly checks?: readonly ZodPart[];
  readonly coerce?: boolean;
  readonly format?: string;
  readonly pattern?: RegExp;
  readonly defaultValue?: unknown;
  readonly catchValue?: () => unknown;
}

/** The checks that zod converts, for each type. Any other counts as omitted. */
const EXPRESSED: Readonly<Record<string, RegExp>> = {
  number: /^(greater_than|less_than|multiple_of|number_format)$/,
  string: /^(min_length|max_length|length_equals|string_format)$/,
  array: /^(min_length|max_length|length_equals)$/,
};
/** What the definition of a format without a pattern can have, if the format's name says all that it checks. */
const PLAIN_FORMAT = /^(type|check|checks|format|abort|error)$/;

/** Names the rules of one schema that zod does not convert, without those of the schemas inside it. */
export function omittedRulesOf(schema: ZodPart): readonly string[] {
  const { def } = schema["_zod"];
  const { type = "" } = def;
  const rules = checksOf(schema).flatMap((each) => {
    const { check, format, pattern } = each;
    if (check === "describe" || check === "meta") return [];
    if (check === "custom") return "a refinement";
    if (check === "overwrite") return "a transform";
    if (!EXPRESSED[type]?.test(check!)) return `the check "${check}"`;
    const options = check === "string_format" && pattern === undefined ? Object.keys(each) : [];
    return options.filter((key) => !PLAIN_FORMAT.test(key)).map((key) => `the option "${key}" of ${format}`);
  });
  if (type === "pipe" || type === "success") rules.push("a transform");
  if (type === "catch") rules.push("a fallback for invalid values");
  // A date or a bigint is converted to the JSON that carries it.
  if (def.coerce && type !== "date" && type !== "bigint") rules.push("a coercion");
  if (varies(() => def.catchValue?.() ?? def.defaultValue)) rules.push(COMPUTED_DEFAULT);
  return rules;
}

/** The definitions of a schema's checks. */
export function checksOf(schema: ZodPart): readonly ZodDefinition[] {
  const parts = [schema, ...(schema["_zod"].def.checks ?? [])];
  return parts.map((each) => each["_zod"].def).filter(({ check }) => check !== undefined);
}

/** zod hides whether a default is a function. So it is read twice, the second time with the clock at 1970. */
function varies(read: () => unknown): boolean {
  const first = JSON.stringify(read());
  if (first === undefined) return false;
  // `.default(Date.now)` keeps the real clock, so that must advance too.
  if (/^\d{13}$/.test(first)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2);
  const RealDate = Date;
  globalThis.Date = new Proxy(RealDate, {
    construct: (_, args) => Reflect.construct(RealDate, args.length > 0 ? args : [0]),
    get: (_, key) => (key === "now" ? () => 0 : Reflect.get(RealDate, key)),
  });
  try {
    return JSON.stringify(read()) !== first;
  } finally {
    globalThis.Date = RealDate;
  }
}
