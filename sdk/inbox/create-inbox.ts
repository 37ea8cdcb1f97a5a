import { checkKeys } from "../check-keys.ts";
import { queryText, type Transaction } from "../outbox-transaction.ts";
import type { OutboxOptions } from "../outbox/checker.ts";
import { createOutbox } from "../outbox/create-outbox.ts";
import { type Driver, guard } from "./driver.ts";
import type { Inbox } from "./inbox.ts";
import { createPgDriver, type DrizzleSession, type PgPool } from "./pg-driver.ts";
import { createTransactionRunner } from "./transaction.ts";

/** Options of {@link createInbox}. */
export interface InboxOptions extends Pick<OutboxOptions, "limits"> {
  /** Names the consumer, such as "billing". Each name handles an event once, so give each subscription its own, in all instances. */
  readonly name: string;
}

type Run<Tx> = (tx: Tx) => Promise<void>;

/** The databases that the inbox can tell by their types. Each is matched with the last overload of its method. */
type Database =
  | { readonly idleCount: number; connect(): unknown }
  | { $transaction(...args: never[]): unknown }
  | { transaction(...args: never[]): unknown };

/** The type of a database's transactions: that of pg, Prisma, Kysely, or Drizzle and the libraries like it. */
type TransactionOf<Db> = Db extends {
  readonly idleCount: number;
  connect(callback: (error: never, client: infer Client, done: never) => void): void;
}
  ? NonNullable<Client>
  : Db extends { $transaction(run: (tx: infer Tx) => never, ...rest: never[]): unknown }
    ? Tx
    : Db extends { transaction(): { execute(run: (tx: infer Tx) => never): unknown } }
      ? Tx
      : Db extends { transaction(run: (tx: infer Tx) => never, ...rest: never[]): unknown }
        ? Tx
        : unknown;

/**
 * Creates the option `inbox` for `consume` and `consumeBatch`. With it, each call of the handler runs in a transaction that also
 * marks its events as handled, and repeats are skipped. A delivery is acknowledged only once that has committed. The marks are those
 * of `markHandled`.
 *
 * `database` is a pg pool, or a client of Drizzle, Prisma or Kysely. Throws a TypeError for a single connection. Kysely keeps
 * its pg pool to itself, so give that pool and its clients a listener for "error", or a closed connection ends the process.
 *
 * @example
 * ```ts
 * const inbox = createInbox(pool, { name: "billing" });
 * await weir.consume("invoicing", async (event, { tx, record }) => {
 *   await tx.query("insert into invoices (order_id) values ($1)", [event.subject]);
 *   await record({ source: "/billing", type: "com.acme.invoice.created", subject: event.subject });
 * }, { inbox });
 * ```
 */
export function createInbox<Db extends Database>(
  database: Db,
  options: InboxOptions,
): Inbox<TransactionOf<Db>>;
/**
 * With another library, pass a function that calls `run` in a new transaction on a connection of its own. It must commit if `run`
 * resolves, roll back if it rejects, and settle only then. If the library uses a pg pool of yours, that needs the same listeners as with Kysely.
 *
 * @example
 * ```ts
 * const inbox = createInbox<TransactionSql>((run) => sql.begin(run), { name: "billing" });
 * ```
 */
export function createInbox<Tx>(
  transact: (run: Run<Tx>) => PromiseLike<unknown>,
  options: InboxOptions,
): Inbox<Tx>;
export function createInbox(database: unknown, options: InboxOptions): Inbox {
  if (typeof options?.name !== "string" || options.name === "")
    throw new TypeError(
      'createInbox takes the database, and then the name of the consumer: createInbox(pool, { name: "billing" }).',
    );
  checkKeys(options, ["name", "limits"]);
  const { name, limits } = options;
  // This finds invalid limits now, and not in the first handler.
  createOutbox({ limits });
  return { name, run: createTransactionRunner(driverFor(database), name, limits) };
}

/** The members by which libraries are recognised, so that none has to be installed. */
interface AnyDatabase extends Partial<PgPool> {
  readonly $client?: AnyDatabase;
  readonly session?: DrizzleSession;
  readonly isTransaction?: boolean;
  readonly executeQuery?: unknown;
  readonly begin?: unknown;
  $transaction?(run: Run<object>, options: { maxWait: number; timeout: number }): PromiseLike<unknown>;
  transaction?(run?: Run<object>): PromiseLike<unknown> & { execute(run: Run<object>): Promise<unknown> };
}

/** The largest time that Prisma accepts. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;

function driverFor(database: unknown): Driver {
  const db = Object(database) as AnyDatabase;
  const connection = db.$client ?? db;
  if (isPgPool(connection) && (db === connection || db.session?.client === connection))
    return createPgDriver(connection, db.session);
  if ((typeof connection.connect === "function" && "connectionParameters" in connection) || isTransaction(db))
    throw new TypeError(
      "createInbox needs a pool, and not one connection or transaction, because each handler needs a transaction of its own.",
    );
  if (typeof db.$transaction === "function")
    return createDriver(true, (run, timeoutMs) => {
      const timeout = Math.min(timeoutMs, MAX_TIMEOUT_MS);
      return db.$transaction!(run, { maxWait: timeout, timeout });
    });
  if (typeof db.transaction === "function")
    return createDriver(true, (run) =>
      db.executeQuery ? db.transaction!().execute(run) : db.transaction!(run),
    );
  if (typeof database === "function" && db.begin === undefined)
    return createDriver(false, (run) => (database as (run: Run<object>) => PromiseLike<unknown>)(run));
  throw new TypeError(
    "createInbox takes a pg pool, or a client of Drizzle, Prisma or Kysely. With another library, pass a function such as (run) => sql.begin(run).",
  );
}

function isPgPool(db: AnyDatabase): db is PgPool & AnyDatabase {
  return typeof db.idleCount === "number" && typeof db.connect === "function";
}

function isTransaction(db: AnyDatabase): boolean {
  return db.isTransaction === true || "rollback" in db;
}

/** A driver for a library that keeps its connections to itself. */
function createDriver(
  isTrusted: boolean,
  transact: (run: Run<object>, timeoutMs: number) => PromiseLike<unknown>,
): Driver {
  return {
    isTrusted,
    transact: async (work, { timeoutMs }) =>
      await transact(
        (tx) => work({ own: tx as Transaction, forHandler: (check) => guard(tx, check) }),
        timeoutMs,
      ),
    async runElsewhere(statement) {
      let value = "";
      await transact(
        async (tx) => void (value = await queryText(tx as Transaction, statement, "The inbox")),
        60_000,
      );
      return value;
    },
  };
}
