import { type GuardRules, isData, isFixed } from "./guard-rules.ts";

// A library gives a connection to the next handler as soon as a transaction has ended. Query builders, models and savepoints keep
// that connection, and several libraries would still run their queries on it. So the handler gets them all through proxies.

/** Any function of a library. */
export type Method = (...args: unknown[]) => unknown;

/** Sees every call that a handler makes on its transaction. */
export interface Guard {
  /** Returns a proxy for a transaction. It also guards the objects that are made from the transaction, but never rows, entities or classes. */
  protect<T extends object>(tx: T): T;
  /** Calls a method as a proxy would. */
  call(method: Method, self: unknown, name: PropertyKey, args: unknown[]): unknown;
  /** Resolves once `end` has been called. */
  readonly ended: Promise<void>;
  /** Fails the savepoints that are still open, and resolves once the library has rolled them back. Call it once `check` throws. */
  end(): Promise<unknown>;
  /** Whether the handler has built a possible write, but has neither run it nor used it in another query. */
  hasUnusedWrite(): boolean;
}

const PROMISE_METHODS: readonly PropertyKey[] = ["then", "catch", "finally"];

/**
 * Creates the guard of one transaction. It calls `check` before each method. If that throws, the method's result rejects.
 * If a statement may have been a ROLLBACK, the handler gets its answer only after `onPossibleRollback` has resolved.
 */
export function createGuard(
  rules: GuardRules,
  check: () => void,
  onPossibleRollback: (() => Promise<void>) | undefined,
): Guard {
  const targets = new WeakMap<object, object>();
  /** An object keeps its proxy, so that it can be compared and used as a key. */
  const proxies = new WeakMap<object, object>();
  /** What the handler has stored in the library's objects, such as the current user. */
  const stored = new WeakSet<object>();
  /** The handler's own SQL statements that run only when they are awaited. */
  const lazyStatements = new WeakSet<object>();
  const unusedWrites = new Set<unknown>();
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
        if (key !== "then" || value !== undefined) unusedWrites.delete(target);
        if (isData(value) || isFixed(target, key) || stored.has(value as object)) return value;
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
    try {
      check();
    } catch (error) {
      // An open cursor would block the rollback.
      if (name === "next" || name === "return")
        Promise.resolve((self as AsyncIterator<unknown>).return?.()).catch(() => {});
      return refuse(error, name, args);
    }
    if (lazyStatements.has(self as object) && PROMISE_METHODS.includes(name))
      return chain(watchAnswer(self as PromiseLike<unknown>), name, args);

    const isSavepoint = rules.savepointMethods.includes(name);
    const guardArgument = isSavepoint ? guardSavepoint : rules.builderMethods?.includes(name) && guardBuilder;
    const result = Reflect.apply(method, self, guardArgument ? args.map(guardArgument) : args) as object;
    if (isSavepoint) savepoints.push(Promise.allSettled([result as unknown]).then(() => {}));

    const isWatched = onPossibleRollback && rules.sqlMethods.includes(name);
    if (isData(result)) return isWatched && result instanceof Promise ? watchAnswer(result) : result;
    if (args.includes(result) || !rules.canQuery(result)) return result;
    if (isWatched) lazyStatements.add(result);
    if (rules.isLazyWrite(result, name)) unusedWrites.add(result);
    return wrap(result, true);
  }

  function watchAnswer(statement: PromiseLike<unknown>): PromiseLike<unknown> {
    return statement.then((answer) =>
      rules.mayBeRollback(answer) ? onPossibleRollback!().then(() => answer) : answer,
    );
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
      return Promise.race([result, ended.then(() => isOpen && check())]).finally(() => (isOpen = false));
    };
  }

  return {
    protect: (tx) => wrap(tx, false),
    call,
    ended,
    end: () => (end(), Promise.all(savepoints)),
    hasUnusedWrite: () => unusedWrites.size > 0,
  };
}

/**
 * Answers a call that came too late. Every chain of calls on the result rejects with `error`. Nothing throws at once,
 * because a query from a timer must not end the process.
 */
function refuse(error: unknown, name: PropertyKey, args: unknown[]): unknown {
  const rejected = Promise.reject(error as Error);
  // pg reports a query's error to its callback, if it has one.
  const callback = name === "query" && args.at(-1);
  rejected.catch(typeof callback === "function" ? (callback as Method) : () => {});
  if (PROMISE_METHODS.includes(name)) return chain(rejected, name, args);
  return new Proxy(rejected, {
    get(_, key) {
      if (key === "constructor" || (typeof key === "symbol" && key !== Symbol.asyncIterator))
        return undefined;
      return (...later: unknown[]) => refuse(error, key, later);
    },
  });
}

function chain(promise: PromiseLike<unknown>, name: PropertyKey, args: unknown[]): unknown {
  return Reflect.apply(Reflect.get(promise, name), promise, args);
}
