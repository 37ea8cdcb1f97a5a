import { setTimeout as sleep } from "node:timers/promises";
import type pg from "pg";

import { type Logger } from "#runtime/log.ts";

import { isOutOfSlots, NO_SLOTS, POOL_TIMEOUT } from "../errors.ts";
import { type ConnectionCounts, isDistant } from "../pool.ts";
import { type PoolName, type PoolPlan } from "./pools.ts";
import { type Session, type SharedClient } from "./shared-client.ts";
import { SLOTS_REMEDY } from "./slots.ts";

/** A pool, as the allocator sees it. */
export interface Borrower extends PoolPlan {
  readonly name: PoolName;
  /** Its parent pool, or this pool if it has no parent. */
  readonly whole: PoolPlan & { readonly name: PoolName };
  readonly session: Session;
}

/** Allocates a fixed number of connections to pools. Callers are served in order, apart from those whose pool must wait. */
export interface Allocator {
  /** Returns a connection that has the pool's settings. Rejects if none becomes free in time. */
  acquire(borrower: Borrower): Promise<pg.PoolClient>;
  /** Counts a pool together with its parts. An idle connection counts for the pool that used it last. */
  count(borrower: Borrower): ConnectionCounts;
  /** Whether the pool's next caller would open a connection, and would not wait for one. */
  wouldConnect(borrower: Borrower): boolean;
  /** Destroys the connections that the pool or any other part of its `whole` is using, and the idle ones of all pools. */
  drop(borrower: Borrower): void;
  /** The error with which a connection was refused for lack of slots, if that has just happened. */
  readonly refusal: () => Error | undefined;
  /**
   * Gives the slot of the next idle connection to the control connection, which was refused with this error. The pools keep
   * their last connection, because the process can do no work without it.
   */
  readonly yieldToControl: (error: Error) => void;
  end(): Promise<unknown>;
}

/** Options for {@link createAllocator}. */
export interface AllocatorOptions {
  /** Creates a pool of one {@link SharedClient}, which opens, expires and replaces that connection. */
  readonly createSource: () => pg.Pool;
  /** Returns how many connections the pools may have in all. It can ask PostgreSQL on `client`, the first one to open. */
  readonly findSize: (client: pg.ClientBase) => Promise<number>;
  /** Must succeed before a pool that uses sequences gets a connection. */
  readonly guardSequences: (client: pg.ClientBase) => Promise<void>;
  /** Opens the control connection. */
  readonly connectControl: () => Promise<void>;
  /** How long the last login took. */
  readonly loginMs: () => number;
  readonly reservations: ReadonlySet<string>;
  readonly logger: Logger;
}

/** One of the connections, which need not be open. */
interface Connection {
  readonly source: pg.Pool;
  client?: pg.PoolClient;
  /** Settles once `client` has closed. */
  closed?: Promise<unknown>;
  user?: Borrower | undefined;
  lastUser?: Borrower;
}

interface Waiter {
  readonly borrower: Borrower;
  readonly grant: (connection: Connection) => void;
}

/** After this long, a login continues in the background, and its caller takes any open connection. */
const SLOW_LOGIN_MS = 750;
const MAX_WAITING = 10_000;
const RETRY_REFUSED_MS = 1_000;
const REPORT_REFUSED_MS = 10_000;

const isOpen = ({ source }: Connection): boolean => source.totalCount > 0;
const isFree = ({ user }: Connection): boolean => user === undefined;

/** Creates an allocator, which connects on first use. */
export function createAllocator({
  createSource,
  findSize,
  guardSequences,
  connectControl,
  loginMs,
  reservations,
  logger,
}: AllocatorOptions): Allocator {
  const connections = [createConnection(createSource())];
  const waiters = new Set<Waiter>();
  let size: number | undefined;
  let openingFirst: Promise<void> | undefined;
  let refused: { readonly error: Error; readonly at: number } | undefined;
  let isBackingOff = false;
  let controlSlot: "wanted" | "freeing" | undefined;
  /** The connections that are opening or closing in the background. Meanwhile, no other connection is opened. */
  const changing = new Set<Connection>();
  const isIdle = (each: Connection): boolean => isFree(each) && isOpen(each) && !changing.has(each);

  const refusal = (): Error | undefined =>
    refused && performance.now() - refused.at < REPORT_REFUSED_MS ? refused.error : undefined;
  const countUsers = (matches: (user: Borrower) => boolean): number =>
    connections.reduce((sum, { user }) => sum + Number(user !== undefined && matches(user)), 0);

  function mayBorrow({ name, whole, poolSize, isSlow, reservation }: Borrower): boolean {
    const shared = connections.length - reservations.size;
    // A pool may use as many connections as are shared, but at least two, so that one statement that waits for a lock does
    // not stop it. A slow pool leaves one to the others if it can: with 3 shared connections, its limit is 2.
    const limit = Math.min(poolSize, isSlow ? Math.max(1, shared - 1) : Math.max(2, shared));
    if (countUsers((user) => user.name === name) >= limit) return false;
    if (countUsers((user) => user.whole.name === whole.name) >= whole.poolSize) return false;
    const keptForOthers = [...reservations].filter(
      (other) => other !== reservation && countUsers((user) => user.reservation === other) === 0,
    );
    return connections.filter(isFree).length > keptForOthers.length;
  }

  /** Takes another pool's connection last, because that means changing its settings and preparing statements again. */
  function choose(borrower: Borrower): Connection | undefined {
    if (!mayBorrow(borrower)) return undefined;
    const free = connections.filter(isFree);
    const idle = free.filter(isIdle);
    return (
      idle.find(({ lastUser }) => lastUser === undefined || lastUser.whole.name === borrower.whole.name) ??
      (isBackingOff || changing.size > 0 ? undefined : free.find((each) => !isOpen(each))) ??
      idle.findLast(isSpare) ??
      idle.findLast(({ lastUser }) => !lastUser?.whole.isUrgent) ??
      idle.at(-1)
    );
  }

  /** Whether the pool that used a connection last has another, which it has used since. */
  function isSpare(connection: Connection): boolean {
    const pool = connection.lastUser?.whole.name;
    return connections.find((each) => isOpen(each) && each.lastUser?.whole.name === pool) !== connection;
  }

  function changeInBackground(connection: Connection, change: Promise<unknown>): void {
    changing.add(connection);
    connection.user = undefined;
    // The next caller that needs a new connection reports a failure.
    void change
      .catch(() => {})
      .finally(() => {
        changing.delete(connection);
        serveWaiters();
      });
  }

  async function freeSlot(connection: Connection): Promise<void> {
    controlSlot = "freeing";
    try {
      (await connection.source.connect()).release(true);
      await connection.closed;
      await connectControl();
    } finally {
      controlSlot = undefined;
    }
  }

  function serveWaiters(): void {
    const surplus = controlSlot === "wanted" && connections.findLast(isIdle);
    if (surplus) changeInBackground(surplus, freeSlot(surplus));
    const blocked = new Set<Borrower>();
    for (const { borrower, grant } of waiters) {
      const connection = blocked.has(borrower) ? undefined : choose(borrower);
      if (connection === undefined) blocked.add(borrower);
      else grant(connection);
    }
  }

  function take(borrower: Borrower, deadline: number): Connection | Promise<Connection> {
    const assign = (connection: Connection): Connection =>
      Object.assign(connection, { user: borrower, lastUser: borrower });
    const chosen = choose(borrower);
    if (chosen !== undefined) return assign(chosen);
    if (waiters.size >= MAX_WAITING) throw new Error(POOL_TIMEOUT);
    return new Promise((resolve, reject) => {
      const timer = setTimeout(
        () => {
          waiters.delete(waiter);
          reject(refusal() ?? new Error(POOL_TIMEOUT));
        },
        Math.max(0, deadline - performance.now()),
      ).unref();
      const waiter: Waiter = {
        borrower,
        grant(connection) {
          waiters.delete(waiter);
          clearTimeout(timer);
          resolve(assign(connection));
        },
      };
      waiters.add(waiter);
    });
  }

  /** Keeps the most recently used connections first, so that those that are not needed become idle and close. */
  function giveBack(connection: Connection): void {
    connection.user = undefined;
    connections.unshift(...connections.splice(connections.indexOf(connection), 1));
    serveWaiters();
  }

  async function connect(connection: Connection): Promise<pg.PoolClient & SharedClient> {
    // The server counts a connection until it has closed.
    if (!isOpen(connection)) await connection.closed;
    try {
      return (await connection.source.connect()) as pg.PoolClient & SharedClient;
    } catch (error) {
      if (isOutOfSlots(error)) backOff(error as Error);
      throw error;
    }
  }

  function backOff(error: Error): void {
    if (refusal() === undefined) logger.warn(`PostgreSQL ${NO_SLOTS}. ${SLOTS_REMEDY}`, { error });
    refused = { error, at: performance.now() };
    if (isBackingOff) return;
    isBackingOff = true;
    setTimeout(() => {
      isBackingOff = false;
      serveWaiters();
    }, RETRY_REFUSED_MS).unref();
  }

  /**
   * Opens one connection while all callers wait, and learns the budget's size. The check for a pooler (`inspectConnection`)
   * briefly opens a second one, which could exceed the budget if all connections opened at once.
   */
  async function openFirst(): Promise<void> {
    const client = await connect(connections[0]!);
    try {
      size ??= await findSize(client);
    } finally {
      client.release(size === undefined);
    }
    while (connections.length < size) connections.push(createConnection(createSource()));
  }

  /** Opens a connection for its user. If the login is slow, this takes the connection from the user and returns false. */
  async function openQuickly(connection: Connection): Promise<boolean> {
    const opened = connect(connection).then((client) => client.release());
    if ((await Promise.race([opened, sleep(SLOW_LOGIN_MS, "slow", { ref: false })])) !== "slow") return true;
    changeInBackground(connection, opened);
    serveWaiters();
    return false;
  }

  async function prepare(connection: Connection, borrower: Borrower): Promise<pg.PoolClient> {
    const client = await connect(connection);
    const release = client.release.bind(client);
    try {
      await client.adopt(borrower.session, borrower.connectTimeoutMs);
      if (borrower.usesSequences) await guardSequences(client);
    } catch (error) {
      release(true);
      throw error;
    }
    client.release = (error) => {
      release(error);
      giveBack(connection);
    };
    return client;
  }

  return {
    refusal,
    yieldToControl(error) {
      backOff(error);
      if (connections.filter(isOpen).length > 1) controlSlot ??= "wanted";
      serveWaiters();
    },
    async acquire(borrower) {
      const { connectTimeoutMs, statementTimeoutMs, isSlow, reservation } = borrower;
      // The status checks queue dozens of statements at once, and a distant database needs seconds to answer them all.
      const waitsLonger = isSlow || (reservation === "admin" && isDistant(loginMs()));
      const waitMs = connectTimeoutMs + (waitsLonger ? statementTimeoutMs : 0);
      if (changing.size === 0 && connections.every((each) => isFree(each) && !isOpen(each)))
        openingFirst ??= openFirst().finally(() => (openingFirst = undefined));
      if (openingFirst !== undefined) await openingFirst;
      let deadline = performance.now() + waitMs;
      let hasLeftLogin = false;
      for (;;) {
        const connection = await take(borrower, deadline);
        try {
          const mayLeaveLogin = !hasLeftLogin && !isOpen(connection) && connections.some(isOpen);
          if (!mayLeaveLogin || (await openQuickly(connection))) return await prepare(connection, borrower);
          hasLeftLogin = true;
          deadline = performance.now() + waitMs;
        } catch (error) {
          giveBack(connection);
          // After a refusal, the caller can still have its turn on a connection that is open.
          if (!isOutOfSlots(error) || !connections.some(isOpen)) throw error;
        }
      }
    },
    count({ name }) {
      const isOwn = (user: Borrower): boolean => user.name === name || user.whole.name === name;
      return {
        idle: connections.filter((each) => isFree(each) && isOpen(each) && each.lastUser?.whole.name === name)
          .length,
        used: countUsers(isOwn),
        waiting: [...waiters].filter(({ borrower }) => isOwn(borrower)).length,
      };
    },
    wouldConnect(borrower) {
      if (!connections.some(isOpen)) return true;
      const next = choose(borrower);
      return next !== undefined && !isOpen(next) && refusal() === undefined;
    },
    drop({ whole }) {
      for (const { user, client } of connections)
        if (user === undefined || user.whole.name === whole.name) client?.connection.stream.destroy();
    },
    end: () => Promise.all(connections.map(({ source }) => source.end())),
  };
}

function createConnection(source: pg.Pool): Connection {
  const connection: Connection = { source };
  source.on("connect", (client) => {
    connection.client = client;
    connection.closed = new Promise<void>((resolve) => void client.once("end", resolve));
  });
  return connection;
}
