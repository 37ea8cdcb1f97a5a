import { printedField } from "#core/filter/print.ts";
import { type Segment } from "#core/filter/tree.ts";

/** A place in a payload. A step is any item of a list, any value of a map, a tuple's index, or a member's names, of which the first is the usual one. */
export type Path = readonly ("item" | "value" | number | readonly string[])[];

/** Writes a path as a filter would, such as `data.items[*].sku`. The values of a map are `.{key}`. */
export function formatPath(path: Path): string {
  const steps = path.map((step) => {
    if (typeof step === "string") return step === "item" ? "[*]" : ".{key}";
    if (typeof step === "number") return `[${step}]`;
    return printedField({ kind: "data", path: [step[0]!] }).slice("data".length);
  });
  return `data${steps.join("")}`;
}

/** Whether the path of a filter or template leads to this place, or to something inside it. */
export function isWithin(used: readonly Segment[], path: Path): boolean {
  return path.every((step, index) => {
    const segment = used[index];
    if (typeof step === "number") return segment === step || typeof segment === "symbol";
    if (typeof segment !== "string") return segment !== undefined && step === "item";
    return typeof step === "string" ? step === "value" : step.includes(segment);
  });
}

/** Returns a schema that matches the payloads that have this path. If `values` are given, one of them must be there. */
export function schemaRequiring(path: Path, values?: readonly unknown[]): string {
  const steps = path.map((step, index): object => {
    const next = { $ref: `#/$defs/${index + 1}` };
    if (typeof step === "number")
      return { type: "array", minItems: step + 1, prefixItems: [...Array<boolean>(step).fill(true), next] };
    if (step === "item") return { type: "array", not: { items: { not: next } } };
    if (step === "value") return { type: "object", not: { additionalProperties: { not: next } } };
    return {
      type: "object",
      anyOf: step.map((name) => ({ required: [name], properties: { [name]: next } })),
    };
  });
  const $defs = Object.fromEntries([...steps, { enum: values }].entries());
  return JSON.stringify({ $ref: "#/$defs/0", $defs });
}
