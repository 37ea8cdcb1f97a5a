// A library gives a connection to the next handler as soon as a transaction has ended. Query builders, models and savepoints keep
// that connection, and several libraries would still run their queries on it. So the handler gets them all through proxies.

type Method = (...args: unknown[]) => unknown;

/** Stops a handler's queries once its transaction has ended. */
export interface Guard {
  /** Returns a proxy for a transaction. It also guards the objects that are made from the transaction, but never rows, entities or classes. */
  readonly protect: <T extends object>(tx: T) => T;
  /** Fails the savepoints that are still open, and resolves once the library has rolled them back. Call it when `check` throws. */
  endSavepoints(): Promise<unknown>;
  /** The possible writes that the handler has built, but has neither run nor used in another query. */
  unusedWrites(): readonly ("built" | "awaited")[];
}

/** The methods that pass a nested transaction to a callback. */
const SAVEPOINT_METHODS = new Set<PropertyKey>(["transaction", "$transaction", "savepoint"]);
/** Kysely's methods that pass their builder to a callback. */
const BUILDER_CALLBACK_METHODS = new Set<PropertyKey>(["$call", "$if"]);

/** Creates the guard of one transaction. It calls `check` before each method. If `check` throws, the method's result rejects. */
export function createGuard(check: () => void): Guard {
  const targets = new WeakMap<object, object>();
  const unusedWrites = new Map<unknown, "built" | "awaited">();
  const savepoints: Promise<unknown>[] = [];
  let canQuery: (result: object) => boolean = hasMethods;
  let end: () => void;
  const ended = new Promise<void>((resolve) => (end = resolve));

  function unwrap(value: unknown): unknown {
    const target = targets.get(value as object) ?? value;
    unusedWrites.delete(target);
    return target;
  }

  /** A builder's fields hold the query's values, which must reach the driver unchanged. Only its methods and getters are guarded. */
  function wrap<T extends object>(target: T, isBuilder: boolean, owner?: object, name: PropertyKey = ""): T {
    const proxy = new Proxy(target, {
      // The real object is `this`, because a proxy has no private fields.
      apply: (_, self, args) => call(target as Method, owner ?? unwrap(self), name, args.map(unwrap)),
      get(_, key) {
        const value: unknown = Reflect.get(target, key);
        // `await` looks for `then`, and does nothing if the builder has no such method.
        if (unusedWrites.delete(target) && key === "then" && value === undefined)
          unusedWrites.set(target, "awaited");
        if (isData(value) || isFixed(target, key) || isClass(value as object)) return value;
        if (canQuery === canTypeOrmQuery && typeof value === "object")
          return canQuery(value!) ? wrap(value!, isBuilder) : value;
        const isField = typeof value !== "function" && !(key in Object(Object.getPrototypeOf(target)));
        return isBuilder && isField ? value : wrap(value as object, isBuilder, target, key);
      },
    });
    targets.set(proxy, target);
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
    const isSavepoint = SAVEPOINT_METHODS.has(name);
    const guardArgument = isSavepoint ? guardSavepoint : BUILDER_CALLBACK_METHODS.has(name) && guardBuilder;
    const result: unknown = Reflect.apply(method, self, guardArgument ? args.map(guardArgument) : args);
    if (isSavepoint) savepoints.push(Promise.allSettled([result]).then(() => {}));
    if (isData(result) || args.includes(result) || isClass(result as object) || !canQuery(result as object))
      return result;
    if (isLazyWrite(result as object)) unusedWrites.set(result, "built");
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
      // postgres.js runs the queries of a returned array, and Knex waits for an explicit commit.
      if (typeof (result as Partial<PromiseLike<unknown>> | undefined)?.then !== "function") return result;
      let isOpen = true;
      return Promise.race([result, ended.then(() => isOpen && check())]).finally(() => (isOpen = false));
    };
  }

  return {
    protect(tx) {
      // A custom repository of TypeORM or an extension of Prisma can return the application's own objects.
      if (canTypeOrmQuery(tx)) canQuery = canTypeOrmQuery;
      else if ("$queryRawUnsafe" in tx) canQuery = canPrismaQuery;
      if (canQuery === canTypeOrmQuery) guardRollback(tx, check);
      return wrap(tx, false);
    },
    endSavepoints: () => (end(), Promise.all(savepoints)),
    unusedWrites: () => [...unusedWrites.values()],
  };
}

/**
 * One call of TypeORM, such as `save` or a custom repository's method, can send several statements past the proxies. One
 * that waited behind ROLLBACK would commit on its own.
 */
function guardRollback(tx: object, check: () => void): void {
  const runner = ((tx as { queryRunner?: object }).queryRunner ?? tx) as { query: Method };
  if (Object.hasOwn(runner, "query")) return;
  const query = runner.query.bind(runner);
  let isRollingBack = false;
  runner.query = async (text, ...rest) => {
    if (isRollingBack) check();
    if (text !== "ROLLBACK") return await query(text, ...rest);
    isRollingBack = true;
    return await Promise.resolve(query(text, ...rest)).finally(() => (isRollingBack = false));
  };
}

/**
 * Answers a call that came too late. Every chain of calls on the result rejects with `error`. Nothing throws at once,
 * because a query from a timer must not end the process.
 */
function refuse(error: unknown, name: PropertyKey, args: unknown[]): unknown {
  const rejected = Promise.reject(error as Error);
  const callback = name === "query" && args.at(-1);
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

/**
 * Whether a value is an insert, update or delete of Drizzle or Kysely, or a query of Prisma. Every Prisma query counts,
 * because `$queryRaw` and an extension's methods can write too.
 */
function isLazyWrite(value: object): boolean {
  return (
    ("returning" in value && "execute" in value) || Reflect.get(value, Symbol.toStringTag) === "PrismaPromise"
  );
}

/** Whether a value cannot start a query. A plain promise or a stream belongs to a query that has already started. */
function isData(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return typeof value !== "function";
  if (Array.isArray(value) || ArrayBuffer.isView(value)) return true;
  return ["Promise", "Date"].includes(value.constructor?.name) || ("pipe" in value && "destroyed" in value);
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

/** Whether a value is TypeORM's entity manager, repository, query builder or query runner. A data source is outside the transaction. */
function canTypeOrmQuery(value: object): boolean {
  return ("createQueryBuilder" in value && !("isInitialized" in value)) || "isTransactionActive" in value;
}

/** Whether a value is a query of Prisma, or is no instance of a class and has methods that may make one. */
function canPrismaQuery(value: object): boolean {
  return "then" in value || (value.constructor?.name === "Object" && hasMethods(value));
}

function hasMethods(value: object): boolean {
  return (
    value.constructor?.name !== "Object" ||
    Reflect.ownKeys(value).some((key) => typeof Reflect.get(value, key) === "function")
  );
}
