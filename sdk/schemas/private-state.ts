/** Matches `this.#cents` in the source of a class, but not the call of a private method. */
const USE_OF_PRIVATE_FIELD = /\bthis\.#[\w$]+(?![\w$(])/;

/**
 * Whether an object is an instance of a class that has private fields and no others, so that its JSON is `{}` although it has
 * a value. A class that also has public fields may keep the private ones out of its JSON on purpose.
 */
export function hasOnlyPrivateState(instance: object): boolean {
  if (typeof instance.constructor !== "function" || instance.constructor === Object) return false;
  if (Object.keys(instance).length > 0) return false;
  let prototype = Object.getPrototypeOf(instance) as object | null;
  // A compiler can turn private fields into WeakMaps. A getter that reads one finds nothing for another object of the class.
  const blank = Object.create(prototype) as object;
  while (prototype !== null) {
    if (USE_OF_PRIVATE_FIELD.test(String(prototype.constructor))) return true;
    for (const [name, descriptor] of Object.entries(Object.getOwnPropertyDescriptors(prototype)))
      if ("get" in descriptor && hasValue(instance, name) && !hasValue(blank, name)) return true;
    prototype = Object.getPrototypeOf(prototype) as object | null;
  }
  return false;
}

function hasValue(instance: object, getter: string): boolean {
  try {
    return Reflect.get(instance, getter) !== undefined;
  } catch {
    return false;
  }
}
