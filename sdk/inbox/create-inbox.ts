import { checkKeys } from "../checks.ts";
import { type OutboxOptions, readLimits } from "../outbox/checker.ts";
import { driverFor } from "./adapters/choose.ts";
import { connectionLimitOf } from "./connection-limit.ts";
import type { Run } from "./driver.ts";
import type { Inbox } from "./inbox.ts";
import { createTransactionRunner } from "./transaction.ts";

/** Options of {@link createInbox}. */
export interface InboxOptions extends Pick<OutboxOptions, "limits"> {
  /**
   * The inbox name, such as "billing". An event is handled once per inbox name. Give each subscription its own inbox
   * name, and use that name in every instance of your service. An attempt fails if another subscription has handled
   * its event under the same name.
   */
  readonly name: string;
  /** The ids of earlier subscriptions with this inbox name. The events that they have handled are skipped as duplicates. */
  readonly replaces?: readonly string[] | undefined;
  /**
   * The pg pool behind Kysely, Prisma or a transaction function. With it, the inbox knows the pool's size, and gives an
   * exhausted pool one more connection instead of rolling a handler back. Inboxes that name the same pool share one
   * connection limit.
   */
  readonly pool?: { readonly idleCount: number; connect(): unknown } | undefined;
}

/** The databases that the inbox can tell by their types. Each is matched with the last overload of its method. */
type Database =
  | { readonly idleCount: number; connect(): unknown }
  | { $transaction(...args: never[]): unknown }
  | { transaction(...args: never[]): unknown };

/** The type of a database's transactions: that of pg, Prisma, Kysely, TypeORM, or Drizzle and the libraries like it. */
type TransactionOf<Db> = Db extends {
  readonly idleCount: number;
  connect(callback: (error: never, client: infer Client, done: never) => void): void;
}
  ? NonNullable<Client>
  : Db extends { $transaction(run: (tx: infer Tx) => never, ...rest: never[]): unknown }
    ? Tx
    : Db extends { transaction(): { execute(run: (tx: infer Tx) => never): unknown } }
      ? Tx
      : Db extends { readonly manager: infer Tx; createQueryRunner(): unknown }
        ? Tx
        : Db extends { transaction(run: (tx: infer Tx) => never, ...rest: never[]): unknown }
          ? Tx
          : unknown;

/**
 * Creates the option `inbox` for `consume` and `consumeBatch`. The inbox makes a consumer idempotent: each call of the
 * handler runs in a transaction that also inserts an inbox row for each event, and duplicates are skipped. A delivery
 * is acknowledged only after the transaction has committed. `markHandled` uses the same inbox rows.
 *
 * `database` is a pg pool, or a client of Drizzle, Prisma, Kysely or TypeORM. Throws a TypeError for a single
 * connection, or a driver without transactions. With Kysely or Prisma, also pass the option `pool`.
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
 * With another library, pass a function that calls `run` in a new transaction on a dedicated connection. The function
 * must commit if `run` resolves, and roll back if `run` rejects. It must settle only after the commit or rollback. If
 * the library uses a pg pool of yours, pass that as the option `pool`. Otherwise, pass the same function to all inboxes
 * on one pool, so that they share a connection limit.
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
  checkKeys(options, ["name", "replaces", "limits", "pool"]);
  const { name, replaces = [] } = options;
  if (!Array.isArray(replaces) || !replaces.every((id) => typeof id === "string" && /^[^\s/]+$/.test(id)))
    throw new TypeError('replaces must be an array of the ids of subscriptions, such as ["invoicing"].');
  const limits = readLimits({ limits: options.limits });
  const driver = driverFor(database, options.pool);
  return {
    name,
    run: createTransactionRunner(driver, name, replaces, limits),
    join: (consumer) => connectionLimitOf(driver).permits.join(consumer),
  };
}
