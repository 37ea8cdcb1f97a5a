/** Throws a TypeError unless the value is an object with only these keys. Plain JavaScript has no compiler to do so. */
export function checkKeys(value: unknown, keys: readonly string[]): void {
  if (!isObject(value)) throw new TypeError(expectKeys(keys));
  const unknown = findUnknownKey(value, keys);
  if (unknown !== undefined) throw new TypeError(`Unknown key "${unknown}". ${expectKeys(keys)}`);
}

/** Whether a value is an object with keys of its own, and not an array or a built-in such as a Map or a signal. */
export function isObject(value: unknown): value is Record<string, unknown> {
  return Object.prototype.toString.call(value) === "[object Object]";
}

/** The first key that is not among `keys`, and whose value is neither undefined nor null. */
export function findUnknownKey(value: Record<string, unknown>, keys: readonly string[]): string | undefined {
  return Object.keys(value).find(
    (key) => !keys.includes(key) && value[key] !== undefined && value[key] !== null,
  );
}

/** Says which keys an object may have. */
export function expectKeys(keys: readonly string[]): string {
  return `Expected an object with any of: ${keys.join(", ")}`;
}
