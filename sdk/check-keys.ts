/** Throws a TypeError unless the value is an object with only these keys. Plain JavaScript has no compiler to do so. */
export function checkKeys(value: unknown, keys: readonly string[]): void {
  const expected = `Expected an object with any of: ${keys.join(", ")}`;
  if (Object.prototype.toString.call(value) !== "[object Object]") throw new TypeError(expected);
  const unknown = Object.keys(value as object).find((key) => !keys.includes(key));
  if (unknown !== undefined) throw new TypeError(`Unknown key "${unknown}". ${expected}`);
}
