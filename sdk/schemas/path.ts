/** Extends a path such as `data.items[0]` by an array's index or an object's key. */
export function childPath(path: string, key: PropertyKey): string {
  if (typeof key === "number") return `${path}[${key}]`;
  const name = String(key);
  return `${path}.${/^[A-Za-z_][\w-]*$/.test(name) ? name : JSON.stringify(name)}`;
}

/** The built-in class of a value, such as "Set", or else "Object". Unlike `instanceof`, it also works under Jest. */
export function classOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}
