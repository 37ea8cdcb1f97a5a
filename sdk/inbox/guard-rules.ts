/** What the guard needs to know about a library. `name` is the name of a method that the handler has called. */
export interface GuardRules {
  /** The methods that pass a nested transaction to a callback. */
  readonly savepointMethods: readonly PropertyKey[];
  /** The methods that pass their query builder to a callback. */
  readonly builderMethods?: readonly PropertyKey[];
  /** The methods that run SQL which the handler has written. */
  readonly sqlMethods: readonly PropertyKey[];
  /** Whether a ROLLBACK would have given this answer to one of the `sqlMethods`. */
  mayBeRollback(answer: unknown): boolean;
  /** Whether a method's result can start a query. Other results, such as the application's own objects, get no proxy. */
  canQuery(result: object): boolean;
  /** Whether a method's result may be a write that has yet to be run. */
  isLazyWrite(result: object, name: PropertyKey): boolean;
}

/** The rules for pg, postgres.js, Drizzle, Knex and any library without an adapter. */
export const DEFAULT_RULES: GuardRules = {
  savepointMethods: ["transaction", "savepoint"],
  // A transaction of postgres.js is itself the function for a tagged template, whose call has no name.
  sqlMethods: ["query", "execute", "raw", "unsafe", ""],
  // Several statements give an array of answers.
  mayBeRollback: (answer) =>
    [answer, Array.isArray(answer) && answer.at(-1)].some((it) => Object(it).command === "ROLLBACK"),
  canQuery: (result) =>
    result.constructor?.name !== "Object" ||
    Reflect.ownKeys(result).some((key) => typeof Reflect.get(result, key) === "function"),
  isLazyWrite: (result, name) =>
    ("returning" in result && "execute" in result) ||
    // Drizzle's statements without a builder, and Knex's builders.
    ("getSQL" in result && (name === "execute" || name === "refreshMaterializedView")) ||
    ["insert", "update", "del", "truncate"].includes(Reflect.get(result, "_method")),
};

/** Whether a value cannot start a query. A plain promise or a stream belongs to a query that has already started. */
export function isData(value: unknown): boolean {
  // Only a class has a prototype that cannot be replaced.
  if (typeof value === "function")
    return Reflect.getOwnPropertyDescriptor(value, "prototype")?.writable === false;
  if (typeof value !== "object" || value === null || Array.isArray(value) || ArrayBuffer.isView(value))
    return true;
  return (
    ["Promise", "Date", "Map", "Set"].includes(value.constructor?.name) ||
    ("pipe" in value && "destroyed" in value)
  );
}

/** Whether a property belongs to the language, or is frozen, in which case a proxy has to return it unchanged. */
export function isFixed(target: object, key: PropertyKey): boolean {
  if (key === "prototype" || key in (typeof target === "function" ? Function : Object).prototype) return true;
  const descriptor = Reflect.getOwnPropertyDescriptor(target, key);
  return descriptor?.configurable === false && descriptor.writable === false;
}
