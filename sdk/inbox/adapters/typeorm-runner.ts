import type { Guard, Method } from "../guard.ts";
import { InboxError } from "../inbox.ts";

// Puts a query runner of TypeORM behind the guard.
//
// Subscribers find their state by the identity of the entity manager or the query runner, so the handler gets the real objects
// and no proxies. TypeORM makes both for one transaction, and this file replaces some of their methods with guarded ones.
// Subscribers may still query after the handler has ended, so the asynchronous context tells whose call it is.

/** What the inbox uses of a query runner. */
export interface QueryRunner {
  readonly manager: object;
  /** TypeORM 0.3 has it only as `connection`. */
  readonly dataSource?: object;
  readonly connection: object;
  /** The client of pg. */
  readonly databaseConnection?: object;
  /** TypeORM's own count of the transaction and its savepoints. At 1, it ends the transaction, and above that a savepoint. */
  transactionDepth: number;
  query(text: string, values: unknown[]): Promise<unknown>;
  connect(): Promise<{ query: Method }>;
  rollbackTransaction(): Promise<void>;
  release(): Promise<void>;
}

/** Who is using a query runner: a handler, which has a guard, or TypeORM's rollback. */
interface Caller {
  readonly runner: QueryRunner;
  readonly guard?: Guard;
}

/** What this file uses of an `AsyncLocalStorage`. */
interface Callers {
  run<T>(caller: Caller, callback: () => T): T;
  getStore(): Caller | undefined;
}

/** A query runner whose methods have been replaced. A transaction function may use it for several handlers in turn. */
interface Guarded {
  latestGuard: Guard;
  /** After a handler has failed, the depth at which it began. */
  rollbackDepth: number;
  /** The statements that have not been answered. */
  readonly running: Set<unknown>;
}

const OPEN_SAVEPOINT =
  "The handler returned while a nested transaction was still open. Await tx.transaction(), and end each startTransaction() with a commit or a rollback.";

// Read now, because an application's tests may fake the timers later.
const { process, setImmediate = setTimeout } = globalThis as {
  process?: { getBuiltinModule?(id: string): unknown };
  setImmediate?: (callback: () => void) => unknown;
};
const guardedRunners = new WeakMap<QueryRunner, Guarded>();
let loading: Promise<Callers> | undefined;

/** Calls a handler whose queries on `runner` pass the guard. Resolves once the calls that it has begun have finished. */
export async function callWithRunner(
  runner: QueryRunner,
  guard: Guard,
  handle: () => Promise<void>,
): Promise<void> {
  const depth = runner.transactionDepth;
  const callers = await (loading ??= createCallers());
  const guarded = guardedRunners.get(runner) ?? guardRunner(runner, guard, callers);
  guarded.latestGuard = guard;
  let hasFinished = false;
  void guard.ended.then(() => (guarded.rollbackDepth = hasFinished ? Infinity : depth));
  await callers.run({ runner, guard }, handle);
  // One call, such as `save`, can send several statements.
  await untilIdle(guarded);
  if (runner.transactionDepth > depth) throw new InboxError("NOT_COMMITTED", OPEN_SAVEPOINT);
  hasFinished = true;
}

/** A static import would keep the SDK from loading where there is no Node.js. */
async function createCallers(): Promise<Callers> {
  const id = "node:async_hooks";
  const hooks =
    process?.getBuiltinModule?.(id) ?? (await import(/* webpackIgnore: true */ /* @vite-ignore */ id));
  return new (hooks as { AsyncLocalStorage: new () => Callers }).AsyncLocalStorage();
}

function guardRunner(runner: QueryRunner, latestGuard: Guard, callers: Callers): Guarded {
  const guarded: Guarded = { latestGuard, rollbackDepth: Infinity, running: new Set() };
  guardedRunners.set(runner, guarded);
  let state: "open" | "rolling back" | "released" = "open";
  const caller = (): Caller | undefined =>
    callers.getStore()?.runner === runner ? callers.getStore() : undefined;

  function guardMethod(self: object, name: string): Method {
    const method = Reflect.get(self, name) as Method;
    return (...args) => {
      // A handler's call can lose its context, for example in a queue. After a rollback, it would commit on its own.
      const { guard } = caller() ?? { guard: state === "open" ? undefined : guarded.latestGuard };
      return guard ? guard.call(method, self, name, args) : Reflect.apply(method, self, args);
    };
  }

  for (const name of ["query", "createQueryBuilder", "transaction"])
    Reflect.set(runner.manager, name, guardMethod(runner.manager, name));
  const connect = runner.connect.bind(runner);
  const rollback = runner.rollbackTransaction.bind(runner);
  const release = runner.release.bind(runner);
  const query = guardMethod(runner, "query");
  runner.query = async (...args) => {
    const result = query(...args);
    guarded.running.add(result);
    return await Promise.resolve(result).finally(() => guarded.running.delete(result));
  };
  // A statement can wait in a subscriber's `beforeQuery`, so it is checked again when it reaches pg.
  let client: { query: Method } | undefined;
  runner.connect = async () => {
    const real = await connect();
    return (client ??= new Proxy(real, {
      get: (_, key) => (key === "query" ? guardMethod(real, key) : Reflect.get(real, key)),
    }));
  };
  runner.rollbackTransaction = async () => {
    if (caller()) return await rollback();
    // TypeORM would otherwise end only a savepoint that the handler has left open, and give the transaction to the pool.
    runner.transactionDepth = Math.min(runner.transactionDepth, guarded.rollbackDepth);
    guarded.rollbackDepth = Infinity;
    state = "rolling back";
    await callers.run({ runner }, rollback).finally(() => (state = "open"));
  };
  runner.release = async () => {
    // A handler would give an open transaction to the pool.
    if (caller()?.guard) return;
    state = "released";
    await release();
  };
  return guarded;
}

/** Resolves once no statement is running, and none is about to start. */
async function untilIdle({ running }: Guarded): Promise<void> {
  do {
    await Promise.allSettled(running);
    await new Promise<void>((resolve) => setImmediate(resolve));
  } while (running.size > 0);
}
