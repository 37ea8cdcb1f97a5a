/** A statement with numbered placeholders ($1, $2, …). It returns one row. */
export interface Statement {
  readonly text: string;
  readonly values: (string | null)[];
}

/** A `pg` client on which a transaction has begun, or the argument of TypeORM's `dataSource.transaction()`. */
export interface PgTransaction {
  query(text: string, values: unknown[]): Promise<unknown>;
}

/** The argument of Drizzle's `db.transaction()`, with any PostgreSQL driver but aws-data-api. */
export interface DrizzleTransaction {
  execute(query: never): PromiseLike<unknown>;
  rollback(): never;
}

/** The argument of `prisma.$transaction()`, up to Prisma 7. */
interface PrismaTransaction {
  $queryRawUnsafe(text: string, ...values: unknown[]): PromiseLike<unknown>;
}

/** The argument of `db.transaction()` in Prisma 8. */
interface Prisma8Transaction {
  readonly invalidated: boolean;
  readonly raw: {
    sql(strings: never, ...values: string[]): { returnsRow(columns: never): { build(): unknown } };
  };
  query(plan: never): PromiseLike<unknown>;
}

/** The argument of Kysely's `db.transaction().execute()`. */
interface KyselyTransaction {
  readonly isTransaction: true;
  executeQuery(query: never): Promise<unknown>;
}

/** The argument of Knex's `knex.transaction()`. */
interface KnexTransaction {
  readonly isTransaction?: boolean;
  raw(text: string, values: (string | null)[]): PromiseLike<unknown>;
}

/** The argument of `sql.begin()` in postgres.js. */
interface PostgresJsTransaction {
  unsafe(text: string, values: never[]): PromiseLike<unknown>;
}

/** An open transaction of pg, Drizzle, Prisma, Kysely, Knex, TypeORM or postgres.js. */
export type Transaction =
  | PgTransaction
  | DrizzleTransaction
  | PrismaTransaction
  | Prisma8Transaction
  | KyselyTransaction
  | KnexTransaction
  | PostgresJsTransaction;

/** What TypeORM's DataSource, EntityManager, Repository and QueryRunner reveal about their transaction. */
interface TypeOrmObject {
  readonly isTransactionActive?: boolean;
  readonly queryRunner?: TypeOrmObject;
  readonly manager?: TypeOrmObject;
}

/** The functions that take a transaction, and what replaces each with an unknown library. */
const ALTERNATIVES = {
  "The outbox": "run recordEventStatement(event)",
  "The inbox": "call weir.mark_handled in SQL",
  markHandled: "call weir.mark_handled in SQL",
  markAllHandled: "call weir.mark_handled in SQL",
} as const;

type Caller = keyof typeof ALTERNATIVES;
type Row = Readonly<Record<string, string>>;

/**
 * Runs a statement in a transaction, and returns its only value. Libraries are recognised by their methods, so that
 * none has to be installed. Throws a TypeError for a pool, whose statement would commit on its own.
 */
export async function queryText(tx: Transaction, statement: Statement, caller: Caller): Promise<string> {
  const result = runInLibrary(tx, statement, caller);
  return valueOf(await (result ?? (tx as PgTransaction).query(statement.text, statement.values)));
}

/** Like `queryText`, for the outbox. Whatever `tx` is, the statement runs only if a transaction is open. */
export async function queryInTransaction(tx: Transaction, statement: Statement): Promise<string> {
  const result = runInLibrary(tx, statement, "The outbox");
  if (result !== undefined) return valueOf(await result);
  const client = tx as PgTransaction & { getTransactionStatus?(): unknown };
  const { text, values } = statement;
  // A recent pg knows this without a round trip, which every business transaction would otherwise pay for.
  const status = client.getTransactionStatus?.();
  if (status === "I")
    throw new TypeError("The outbox needs a transaction. Run BEGIN on this client, and await it first.");
  if (status === "T") return valueOf(await client.query(text, values));

  // Outside a transaction, each statement has an id of its own.
  const id = valueOf(await client.query("select pg_current_xact_id()::text as id", []));
  const guarded = `select case when pg_current_xact_id()::text = $${values.length + 1}::text then (${text}) else '' end as name`;
  const value = valueOf(await client.query(guarded, [...values, id]));
  if (value !== "") return value;
  throw new TypeError(
    "The outbox needs a transaction, not a pool: pass the client on which you ran BEGIN, or the argument of your library's transaction callback.",
  );
}

/** The value in the result of a statement with one row and one column. */
export function valueOf(result: unknown): string {
  // Some libraries return the rows themselves, and some can rename columns.
  const rows = Array.isArray(result) ? (result as Row[]) : (result as { rows: Row[] }).rows;
  return Object.values(rows[0]!)[0]!;
}

/** Runs nothing, and returns undefined, if all that is known of `tx` is its method `query`. */
function runInLibrary(
  tx: Transaction,
  { text, values }: Statement,
  caller: Caller,
): PromiseLike<unknown> | undefined {
  const rejectPool = (isPool: boolean, transaction: string): void => {
    if (isPool) throw new TypeError(`${caller} needs a transaction, not a pool: pass ${transaction}.`);
  };
  // Many libraries have a method such as `raw` or `execute`, so advice for one of them needs a second sign of it.
  const requireAny = (...members: string[]): void => {
    if (!members.some((member) => member in tx)) throw unknownTransaction(caller);
  };
  // The proxy of @nestjs-cls/transactional reads members from the current transaction, but `in` sees the pool behind it.
  const has = (member: string): boolean => Reflect.get(tx, member) !== undefined;
  if (Object(tx) !== tx) throw unknownTransaction(caller);
  const advice = adviceForUnadapted(tx);
  if (advice) throw new TypeError(`${caller} cannot use ${advice}`);
  if (isPrisma8(tx)) {
    rejectPool(!has("invalidated"), "the argument of db.transaction()");
    return runInPrisma8(tx, { text, values });
  }
  if ("$queryRawUnsafe" in tx) {
    rejectPool(has("$connect"), "the argument of prisma.$transaction()");
    return tx.$queryRawUnsafe(text, ...values);
  }
  if ("executeQuery" in tx) {
    requireAny("isTransaction");
    rejectPool(!tx.isTransaction, "the argument of db.transaction().execute()");
    const query = { kind: "RawNode", sqlFragments: [text], parameters: [] };
    return tx.executeQuery({ sql: text, parameters: values, query, queryId: { queryId: "weir" } } as never);
  }
  if ("raw" in tx) {
    requireAny("isTransaction", "queryBuilder");
    rejectPool(tx.isTransaction !== true, "the argument of knex.transaction()");
    return tx.raw(text.replace(/\$\d+/g, "?"), values);
  }
  if ("unsafe" in tx) {
    requireAny("savepoint", "begin");
    rejectPool(!has("savepoint"), "the argument of sql.begin()");
    return tx.unsafe(text, values as never[]);
  }
  if ("execute" in tx) {
    requireAny("$with");
    rejectUnusableDrizzle(tx, caller);
    rejectPool(!has("rollback"), "the argument of db.transaction()");
    return tx.execute({ getSQL: () => ({ toQuery: () => ({ sql: text, params: values }) }) } as never);
  }
  if (typeof tx.query !== "function") throw unknownTransaction(caller);
  if ("createQueryBuilder" in tx || "isTransactionActive" in tx) {
    const typeOrm = tx as TypeOrmObject;
    const runner = (typeOrm.manager ?? typeOrm).queryRunner;
    rejectPool(runner?.isTransactionActive !== true, "the argument of dataSource.transaction()");
    return tx.query(text, values);
  }
  rejectPool(has("idleCount"), "the client on which you ran BEGIN");
  return undefined;
}

const SEQUELIZE =
  'Sequelize directly. Pass { query: (text, bind) => sequelize.query(text, { bind, transaction, type: "SELECT" }) }.';

/** The objects of other libraries, by one of their methods, and what to pass instead. */
const NEEDS_ADAPTING: Readonly<Record<string, string>> = {
  getTransactionContext:
    "MikroORM's EntityManager. Inside em.transactional(), pass em.getTransactionContext().",
  getQueryInterface: SEQUELIZE,
  afterCommit: SEQUELIZE,
};

/** For an object of MikroORM or Sequelize, returns its name and what to pass instead. */
export function adviceForUnadapted(value: object): string | undefined {
  return Object.entries(NEEDS_ADAPTING).find(([member]) => member in value)?.[1];
}

/** Drizzle's drivers that cannot work, by the kinds of their sessions. */
const UNUSABLE_DRIZZLE: Readonly<Record<string, string>> = {
  NeonHttpSession: "neon-http, which has no transactions",
  PgRemoteSession: "pg-proxy, which has no transactions",
  XataHttpSession: "xata-http, which has no transactions",
  PrismaPgSession: "prisma/pg, which has no transactions",
  AwsDataApiSession: "aws-data-api, which does not take PostgreSQL's placeholders",
};

/** Throws a TypeError that names the driver if this is a database or transaction of Drizzle that cannot run Weir's statements. */
export function rejectUnusableDrizzle(db: object, caller: string): void {
  const { session } = db as { session?: { constructor?: Record<symbol, string> } };
  const driver = UNUSABLE_DRIZZLE[session?.constructor?.[Symbol.for("drizzle:entityKind")] ?? ""];
  if (driver)
    throw new TypeError(
      `${caller} cannot use drizzle-orm/${driver}. Connect with drizzle-orm/node-postgres instead.`,
    );
}

function unknownTransaction(caller: Caller): TypeError {
  return new TypeError(
    `${caller} does not recognise this kind of transaction. Pass the argument of your library's transaction callback. If you already do, ${ALTERNATIVES[caller]} instead.`,
  );
}

function isPrisma8(tx: Transaction): tx is Prisma8Transaction {
  return "query" in tx && typeof (tx as Partial<Prisma8Transaction>).raw?.sql === "function";
}

/** Prisma 8 takes SQL only as a template. It needs the name of the result's column, and accepts no null as a parameter. */
function runInPrisma8(tx: Prisma8Transaction, { text, values }: Statement): PromiseLike<unknown> {
  const parameters: string[] = [];
  const withNulls = text.replace(/\$(\d+)/g, (placeholder, number: string) => {
    const value = values[Number(number) - 1];
    if (typeof value !== "string") return "null";
    parameters.push(value);
    return placeholder;
  });
  const strings = `select value from (${withNulls}) as result (value)`.split(/\$\d+/);
  const query = tx.raw.sql(Object.assign(strings, { raw: strings }) as never, ...parameters);
  return tx.query(query.returnsRow({ value: "pg/text@1" } as never).build() as never);
}
