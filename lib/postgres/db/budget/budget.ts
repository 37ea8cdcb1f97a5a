import { callbackify } from "node:util";
import pg from "pg";

import { type Config } from "#runtime/config.ts";
import { type Logger } from "#runtime/log.ts";
import { type Observation, type Telemetry } from "#runtime/telemetry.ts";

import { createSequenceGuard } from "../sequences.ts";
import { listenOn } from "../listener.ts";
import { createNotifiers } from "../notifier.ts";
import {
  CLIENT_GRACE_MS,
  closePools,
  createPool,
  createProbes,
  type Database,
  type DatabaseOptions,
  settingsOf,
  spansOf,
} from "../pool.ts";
import { type Connected } from "../sessions/verified-pool.ts";
import { type Borrower, createAllocator, type AllocatorOptions } from "./allocator.ts";
import { type PoolName, type PoolPlan, type PoolPlans } from "./pools.ts";
import { SharedClient } from "./shared-client.ts";
import { budgetSize, CONTROL_CONNECTIONS, fullSize, type ProcessKind, reservationsOf } from "./size.ts";
import { readSlots } from "./slots.ts";

/** What a pool's user adds to its plan. */
export type PoolOptions = Pick<DatabaseOptions, "readOnly" | "settings" | "tracer">;

/** All connections of a process to Weir's database. Disposing of it closes them, and ends its pools. */
export interface Budget extends AsyncDisposable {
  /** Opens a planned pool. Pools that are opened under the same name share its limits. */
  open(name: PoolName, options?: PoolOptions): Database;
}

/** Options for {@link createBudget}. */
export interface BudgetOptions {
  readonly kind: ProcessKind;
  readonly pools: PoolPlans;
  readonly config: Pick<Config, "database">;
  /** PostgreSQL settings for every connection. */
  readonly settings: Readonly<Record<string, string>>;
  readonly log: Logger;
}

/** Connects on first use. The pools on a read replica are outside the budget, and have their full sizes. */
export function createBudget(options: BudgetOptions): Budget {
  const { kind, pools, config } = options;
  const { url, connectTimeoutMs } = config.database;
  const log = options.log.scope("postgres");
  const onReplica = Object.values(pools).filter((plan) => plan.url !== url);
  const primary = openServer({ ...options, log }, (pools.write ?? pools.admin)!, async (client) => {
    const { allowed } = await readSlots(client, connectTimeoutMs);
    const connections = budgetSize(kind, pools, config.database, allowed);
    log.debug("The budget of connections is set", { connections, allowed });
    return connections;
  });
  const replica =
    onReplica[0] && openServer({ ...options, log }, onReplica[0], () => Promise.resolve(fullSize(onReplica)));
  return {
    open: (name, own) => (pools[name]!.url === url ? primary : replica!).open(name, own),
    async [Symbol.asyncDispose]() {
      await Promise.all([primary[Symbol.asyncDispose](), replica?.[Symbol.asyncDispose]()]);
    },
  };
}

/**
 * Manages the connections to one PostgreSQL server, the primary or the replica, at the URL of the pool `main`. A borrowed
 * connection has the application_name of its pool. The control connection always has that of `main`, so that the check for
 * processes of older releases (../version-gate.ts) finds this one whatever it is doing.
 */
function openServer(
  { pools, settings, log: logger }: BudgetOptions,
  main: PoolPlan,
  findSize: AllocatorOptions["findSize"],
): Budget {
  const common = { ...main, settings, logger };
  const probes = createProbes(common);
  const listener = listenOn(probes, logger);
  const loginMs = (): number => probes.logins.lastMs;
  const allocator = createAllocator({
    // The lifetimes differ, so that some connections stay open while others are replaced.
    createSource: () =>
      createPool({ ...common, poolSize: 1, Client: SharedClient, lifetimeShare: 1 - Math.random() / 2 }),
    async connectControl() {
      probes.logins.reset();
      (await probes.connect()).release();
    },
    findSize: async (client) => (await findSize(client)) - CONTROL_CONNECTIONS,
    guardSequences: createSequenceGuard(logger),
    loginMs,
    reservations: reservationsOf(Object.values(pools).filter(({ url }) => url === main.url)),
    logger,
  });
  probes.logins.onNoSlot = allocator.yieldToControl;
  const prefixes = new Map<string, string>();
  const opened = new AsyncDisposableStack();
  opened.defer(() => closePools([probes, allocator], logger));

  function toBorrower(name: PoolName, options: PoolOptions): Borrower {
    const plan = pools[name]!;
    const whole = plan.partOf ?? name;
    const key = JSON.stringify(options.settings ?? {});
    const session = {
      settings: settingsOf({ ...plan, ...options }),
      prefix: prefixes.getOrInsert(key, `${prefixes.size}:`),
      queryTimeoutMs: plan.statementTimeoutMs + CLIENT_GRACE_MS,
      pipeline: plan.pipeline === true,
    };
    return { ...plan, name, whole: { ...pools[whole]!, name: whole }, session };
  }

  return {
    open(name, options = {}) {
      const borrower = toBorrower(name, options);
      const pool = new BorrowingPool(() => allocator.acquire(borrower), borrower.session.queryTimeoutMs);
      return opened.use({
        pool,
        probes,
        listener,
        notifierOf: createNotifiers(pool, listener),
        dropConnections: () => allocator.drop(borrower),
        countConnections: () => allocator.count(borrower),
        wouldConnect: () => allocator.wouldConnect(borrower),
        connectTimeoutMs: borrower.connectTimeoutMs,
        statementTimeoutMs: borrower.statementTimeoutMs,
        loginMs,
        refusal: allocator.refusal,
        server: allocator,
        ...(options.tracer && { startSpan: spansOf(options.tracer, main.url) }),
        [Symbol.asyncDispose]: () => (pool.ending ? Promise.resolve() : pool.end()),
      });
    },
    [Symbol.asyncDispose]: () => opened.disposeAsync(),
  };
}

/** A pool whose connections come from `borrow`. */
class BorrowingPool extends pg.Pool {
  readonly #borrow: () => Promise<pg.PoolClient>;

  constructor(borrow: () => Promise<pg.PoolClient>, queryTimeoutMs: number) {
    super({ query_timeout: queryTimeoutMs });
    this.#borrow = borrow;
  }

  override connect(): Promise<pg.PoolClient>;
  override connect(callback: Connected): void;
  override connect(callback?: Connected): Promise<pg.PoolClient> | void {
    if (callback === undefined) return this.#borrow();
    callbackify(this.#borrow)((error, client?: pg.PoolClient) =>
      callback(error ?? undefined, client, () => client?.release()),
    );
  }
}

/** Reports a pool's connections in the gauge weir.database.connections, until the result is disposed of. */
export function observePool(
  telemetry: Telemetry,
  pool: Observation<"weir.database.connections">[0]["pool"],
  database: Database,
): Disposable {
  return telemetry.observe("weir.database.connections", () => {
    const counts = database.countConnections();
    return (["idle", "used", "waiting"] as const).map((state) => [{ pool, state }, counts[state]]);
  });
}
