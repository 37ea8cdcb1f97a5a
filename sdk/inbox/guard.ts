// A library gives a connection to the next handler as soon as a transaction has ended. Query builders, models and savepoints keep
// that connection, and several libraries would still run their queries on it. So the handler gets them all through proxies.

/** Any function of a library. */
export type Method = (...args: unknown[]) => unknown;

/** What the guard needs to know about a library. `name` and `args` describe a call of a method. */
export interface GuardRules {
  /** The methods that pass a nested transaction to a callback. */
  readonly savepointMethods: readonly PropertyKey[];
  /** The methods that pass their query builder to a callback. */
  readonly builderMethods?: readonly PropertyKey[];
  /** Whether a method's result can start a query. Other results, such as the application's own objects, get no proxy. */
  canQuery(result: object): boolean;
  /** Whether a method's result may be a write that has yet to be run. */
  isLazyWrite(result: object): boolean;
  /** Returns a string if the call runs SQL that the handler has written. */
  sqlOf?(name: PropertyKey, args: readonly unknown[]): unknown;
  /** Returns a function if the call reports its error to a callback. */
  callbackOf?(name: PropertyKey, args: readonly unknown[]): unknown;
}

/** The rules for a library without an adapter. */
export const DEFAULT_RULES: GuardRules = {
  savepointMethods: ["transaction", "savepoint"],
  canQuery: (result) =>
    result.constructor?.name !== "Object" ||
    Reflect.ownKeys(result).some((key) => typeof Reflect.get(result, key) === "function"),
  isLazyWrite: (result) => "returning" in result && "execute" in result,
};

/** Stops a handler's queries once its transaction has ended. */
export interface Guard {
  /** Returns a proxy for a transaction. It also guards the objects that are made from the transaction, but never rows, entities or classes. */
  protect<T extends object>(tx: T): T;
  /** Calls a method as a proxy would. */
  call(method: Method, self: unknown, name: PropertyKey, args: unknown[]): unknown;
  /** Throws if a query may not run. */
  check(): void;
  /** Resolves once `end` has been called. */
  readonly ended: Promise<void>;
  /** Fails the savepoints that are still open, and resolves once the library has rolled them back. Call it once `check` throws. */
  end(): Promise<unknown>;
  /** The possible writes that the handler has built, but has neither run nor used in another query. */
  unusedWrites(): readonly ("built" | "awaited")[];
}

/** A statement that does nothing but roll back a whole transaction. */
const ROLLBACK = /^\s*(rollback|abort)(\s+(work|transaction))?[\s;]*$/i;
/** SQL that may commit. */
const COMMIT = /\bcommit\b|(^|;)\s*end\b/i;

/**
 * Creates the guard of one transaction. It calls `check` before each method, and says whether the handler has rolled the
 * transaction back by itself. If `check` throws, the method's result rejects.
 */
export function createGuard(check: (hasRolledBack: boolean) => void, rules: GuardRules): Guard {
  const targets = new WeakMap<object, object>();
  /** An object keeps its proxy, so that it can be compared and used as a key. */
  const proxies = new WeakMap<object, object>();
  /** What the handler has stored in the library's objects, such as the current user. */
  const stored = new WeakSet<object>();
  /** How the handler has ended the transaction by itself. After a commit, a rollback belongs to a transaction of its own. */
  let ownEnd: "commit" | "rollback" | undefined;
  const unusedWrites = new Map<unknown, "built" | "awaited">();
  const savepoints: Promise<unknown>[] = [];
  let end: () => void;
  const ended = new Promise<void>((resolve) => (end = resolve));

  function unwrap(value: unknown): unknown {
    const target = targets.get(value as object) ?? value;
    unusedWrites.delete(target);
    return target;
  }

  /** A builder's fields hold the query's values, which must reach the driver unchanged. Only its methods and getters are guarded. */
  function wrap<T extends object>(target: T, isBuilder: boolean, owner?: object, name: PropertyKey = ""): T {
    if (proxies.has(target)) return proxies.get(target) as T;
    const proxy = new Proxy(target, {
      // The real object is `this`, because a proxy has no private fields.
      apply: (_, self, args) => call(target as Method, owner ?? unwrap(self), name, args.map(unwrap)),
      get(_, key) {
        const value: unknown = Reflect.get(target, key);
        // `await` looks for `then`, and does nothing if the builder has no such method.
        if (unusedWrites.delete(target) && key === "then" && value === undefined)
          unusedWrites.set(target, "awaited");
        if (isData(value) || isFixed(target, key) || isClass(value as object) || stored.has(value as object))
          return value;
        if (isBuilder && typeof value === "object") {
          const isGetter = key in Object(Object.getPrototypeOf(target));
          if (!isGetter || !rules.canQuery(value!)) return value;
        }
        return wrap(value as object, isBuilder, target, key);
      },
      set(_, key, value) {
        if (typeof value === "object" && value !== null) stored.add(value as object);
        return Reflect.set(target, key, value);
      },
    });
    targets.set(proxy, target);
    // A method's proxy belongs to one owner.
    if (typeof target !== "function") proxies.set(target, proxy);
    return proxy;
  }

  function call(method: Method, self: unknown, name: PropertyKey, args: unknown[]): unknown {
    const sql = rules.sqlOf?.(name, args);
    const isRollback = typeof sql === "string" && ROLLBACK.test(sql);
    try {
      check(ownEnd === "rollback" && !isRollback);
    } catch (error) {
      // An open cursor would block the rollback.
      if (name === "next" || name === "return")
        Promise.resolve((self as AsyncIterator<unknown>).return?.()).catch(() => {});
      return refuse(error, name, args, rules.callbackOf?.(name, args));
    }
    if (isRollback) {
      ownEnd ??= "rollback";
      // The result gets no proxy, because the statement may run only when it is awaited.
      return Reflect.apply(method, self, args);
    }
    if (typeof sql === "string" && COMMIT.test(sql)) ownEnd = "commit";
    const isSavepoint = rules.savepointMethods.includes(name);
    const guardArgument = isSavepoint ? guardSavepoint : rules.builderMethods?.includes(name) && guardBuilder;
    const result: unknown = Reflect.apply(method, self, guardArgument ? args.map(guardArgument) : args);
    if (isSavepoint) savepoints.push(Promise.allSettled([result]).then(() => {}));
    if (
      isData(result) ||
      args.includes(result) ||
      isClass(result as object) ||
      !rules.canQuery(result as object)
    )
      return result;
    if (rules.isLazyWrite(result as object)) unusedWrites.set(result, "built");
    return wrap(result as object, true);
  }

  function guardBuilder(callback: unknown): unknown {
    if (typeof callback !== "function") return callback;
    return (builder: object) => unwrap((callback as Method)(wrap(builder, true)));
  }

  /** The library sends RELEASE or ROLLBACK TO when the callback settles, so the callback must not outlast the transaction. */
  function guardSavepoint(callback: unknown): unknown {
    if (typeof callback !== "function") return callback;
    return (nested: object) => {
      const result = (callback as Method)(wrap(nested, false));
      // Any other result has a meaning for the library, such as an array of queries to run.
      if (typeof (result as Partial<PromiseLike<unknown>> | undefined)?.then !== "function") return result;
      let isOpen = true;
      return Promise.race([result, ended.then(() => isOpen && check(false))]).finally(() => (isOpen = false));
    };
  }

  return {
    protect: (tx) => wrap(tx, false),
    call,
    check: () => check(ownEnd === "rollback"),
    ended,
    end: () => (end(), Promise.all(savepoints)),
    unusedWrites: () => [...unusedWrites.values()],
  };
}

/**
 * Answers a call that came too late. Every chain of calls on the result rejects with `error`. Nothing throws at once,
 * because a query from a timer must not end the process.
 */
function refuse(error: unknown, name: PropertyKey, args: unknown[], callback?: unknown): unknown {
  const rejected = Promise.reject(error as Error);
  rejected.catch(typeof callback === "function" ? (callback as Method) : () => {});
  if (name === "then" || name === "catch" || name === "finally")
    return Reflect.apply(rejected[name] as Method, rejected, args);
  return new Proxy(rejected, {
    get(_, key) {
      if (key === "constructor" || (typeof key === "symbol" && key !== Symbol.asyncIterator))
        return undefined;
      return (...later: unknown[]) => refuse(error, key, later);
    },
  });
}

/** Whether a value cannot start a query. A plain promise or a stream belongs to a query that has already started. */
function isData(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return typeof value !== "function";
  if (Array.isArray(value) || ArrayBuffer.isView(value)) return true;
  return (
    ["Promise", "Date", "Map", "Set"].includes(value.constructor?.name) ||
    ("pipe" in value && "destroyed" in value)
  );
}

/** Whether a property belongs to the language, or is frozen, in which case a proxy has to return it unchanged. */
function isFixed(target: object, key: PropertyKey): boolean {
  if (key === "prototype" || key in (typeof target === "function" ? Function : Object).prototype) return true;
  const descriptor = Reflect.getOwnPropertyDescriptor(target, key);
  return descriptor?.configurable === false && descriptor.writable === false;
}

/** Only a class has a prototype that cannot be replaced. */
function isClass(value: object): boolean {
  return (
    typeof value === "function" && Reflect.getOwnPropertyDescriptor(value, "prototype")?.writable === false
  );
}
