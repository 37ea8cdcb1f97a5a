import { classOf } from "./path.ts";
import { type Container, isContainer } from "./walk.ts";

// Inspects a validator's outputs, in which a transform may have put any value, such as a Date, a Map or a cycle.

/** Whether an output has every member of its JSON input at the same place, and with the same value. */
export function hasAllOf(output: unknown, input: unknown): boolean {
  if (output === input) return true;
  if (!isContainer(input) || !isContainer(output)) return false;
  if (Array.isArray(input)) return input.every((item, index) => hasAllOf(output[index], item));
  for (const key of Object.keys(input))
    if (!Object.hasOwn(output, key) || !hasAllOf(output[key], input[key])) return false;
  return true;
}

/**
 * Whether two outputs are equal, apart from the values that differ in every validation, such as a default of the current time
 * or a random id. For example, `{ n: 1, id: "a" }` is the same as `{ n: 1, id: "b" }` if `again` is `{ n: 1, id: "c" }`.
 *
 * @param first the output for the original input.
 * @param changed the output for a changed input.
 * @param again a second output for the original input, which shows which values differ in every validation.
 * @param seen the containers of `first` that have been visited, which ends a cycle.
 */
export function isSame(
  first: unknown,
  changed: unknown,
  again: unknown,
  seen: Set<unknown> = new Set(),
): boolean {
  // JSON.stringify writes -0 as 0, which Object.is alone would take for a change.
  if (first === changed || Object.is(first, changed) || seen.has(first)) return true;
  if (!isContainer(first) || !isContainer(changed)) {
    const differsEachTime = !Object.is(first, again);
    return differsEachTime && isOfSameKind(first, changed);
  }
  seen.add(first);
  const firstMembers = membersOf(first);
  const changedMembers = membersOf(changed);
  const laterMembers = membersOf(Object(again) as Container);
  const keys = Object.keys(firstMembers);
  return (
    keys.length === Object.keys(changedMembers).length &&
    keys.every((key) => isSame(firstMembers[key], changedMembers[key], laterMembers[key], seen))
  );
}

/** A random id or the current time can differ from one validation to the next, but it does not become null or NaN by chance. */
function isOfSameKind(first: unknown, changed: unknown): boolean {
  return typeof changed === typeof first && changed !== null && !Number.isNaN(changed);
}

/** The strings in an output, at any depth. */
export function stringsIn(output: unknown): string[] {
  // A Set visits what is added during the loop, and each value once.
  const values = new Set([output]);
  for (const value of values)
    if (isContainer(value)) for (const member of Object.values(membersOf(value))) values.add(member);
  return [...values].filter((value) => typeof value === "string");
}

function membersOf(value: Container): Container {
  if (typeof value["toJSON"] === "function") return { json: value["toJSON"]() };
  if (value.constructor === Object) return value;
  return ["Map", "Set"].includes(classOf(value))
    ? { items: Array.from(value as unknown as Set<unknown>) }
    : value;
}
