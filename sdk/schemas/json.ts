import { integerToJson } from "./integers.ts";
import { childPath, classOf } from "./path.ts";
import { hasOnlyPrivateState } from "./private-state.ts";

const MAX_NAMED = 10;
/** `JSON.stringify` can write deeper data than a recursive search could visit. */
const MAX_DEPTH = 100;

/**
 * Returns `JSON.stringify(data)`, and adds to `losses` a sentence for each value that it misrepresents. If it cannot write
 * a value at all, this throws a TypeError with the path and the remedy. `allowBigInt` is for data whose schema can
 * read a bigint back.
 */
export function stringifyData(
  data: unknown,
  losses: string[],
  { allowBigInt = false }: { readonly allowBigInt?: boolean } = {},
): string {
  let text: string;
  try {
    text = allowBigInt ? stringifyWithBigInts(data) : JSON.stringify(data);
  } catch (cause) {
    if ((cause as Error | undefined)?.name === "TypeError") findLosses(data, losses, allowBigInt);
    if (losses.length === 0) throw cause;
    throw new TypeError(`The data cannot be sent as JSON. ${summarize(losses)}`, { cause });
  }
  findLosses(data, losses, allowBigInt);
  return text;
}

/** Throws a TypeError with the losses, if there are any. */
export function rejectLosses(losses: readonly string[]): void {
  if (losses.length > 0) throw new TypeError(`The data cannot be sent as JSON. ${summarize(losses)}`);
}

/** Joins the first few problems. */
export function summarize(problems: readonly string[], separator = " "): string {
  const more = problems.length > MAX_NAMED ? ` (and ${problems.length - MAX_NAMED} more)` : "";
  return problems.slice(0, MAX_NAMED).join(separator) + more;
}

function stringifyWithBigInts(data: unknown): string {
  try {
    // A replacer makes this several times slower, and most data has no bigint.
    return JSON.stringify(data);
  } catch {
    return JSON.stringify(data, replaceBigInt);
  }
}

function replaceBigInt(_key: string, value: unknown): unknown {
  return typeof value === "bigint" ? integerToJson(String(value)) : value;
}

function findLosses(data: unknown, losses: string[], allowBigInt: boolean): void {
  const parents: unknown[] = [];
  // This runs for every event, so a path becomes text only if it is reported.
  const keys: PropertyKey[] = [];
  function visit(value: unknown): void {
    if (allowBigInt && typeof value === "bigint") return;
    const isObject = typeof value === "object" && value !== null;
    const loss = isObject && parents.includes(value) ? "a circular reference: remove it" : lossOf(value);
    if (loss !== undefined) losses.push(`${keys.reduce(childPath, "data")} is ${loss}.`);
    if (loss !== undefined || !isObject || "toJSON" in value || parents.length === MAX_DEPTH) return;
    parents.push(value);
    for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
      keys.push(key);
      visit((value as Record<PropertyKey, unknown>)[key]);
      keys.pop();
    }
    parents.pop();
  }
  visit(data);
}

/** Says what a value is and what to do, if JSON has no form for it. */
export function lossOf(value: unknown): string | undefined {
  if (typeof value === "number" && !Number.isFinite(value)) return `${value}: send a finite number or null`;
  if (typeof value === "bigint" && !("toJSON" in BigInt.prototype))
    return "a BigInt: convert it to a string or a number, or add the type's schema to the option schemas";
  if (typeof value !== "object" || value === null) return undefined;
  if ("toJSON" in value)
    return classOf(value) === "Date" && Number.isNaN(Number(value))
      ? "an invalid Date: correct it"
      : undefined;
  if ("$typeName" in value) return "a Protobuf message: add the type's schema to the option schemas";
  if (Array.isArray(value) || value.constructor === Object) return undefined;
  const name = classOf(value);
  if (name === "Set") return "a Set: convert it with Array.from";
  if (name === "Map") return "a Map: convert it with Object.fromEntries";
  if (name === "Promise") return "a Promise: await it";
  if (name === "Error") return "an Error: send its message";
  if (ArrayBuffer.isView(value)) return "binary: convert it to base64 or an array";
  if (name === "Object" && hasOnlyPrivateState(value))
    return `an instance of ${value.constructor.name || "a class"}, whose fields are private: give the class a toJSON method, or convert it to a JSON value`;
  const isOpaque = name !== "Object" && JSON.stringify(value) === "{}";
  return isOpaque ? `an instance of ${name}: convert it to a JSON value` : undefined;
}
