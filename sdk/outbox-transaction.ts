/** A statement with numbered placeholders ($1, $2, …). It returns one row. */
export interface Statement {
  readonly text: string;
  readonly values: (string | null)[];
}

/** A `pg` client on which a transaction has begun, or the argument of TypeORM's `dataSource.transaction()`. */
export interface PgTransaction {
  query(text: string, values: unknown[]): Promise<unknown>;
}

/** The argument of Drizzle's `db.transaction()`, with any PostgreSQL driver. */
export interface DrizzleTransaction {
  execute(query: never): PromiseLike<unknown>;
  rollback(): never;
}

/** The argument of Prisma's `prisma.$transaction()`. */
interface PrismaTransaction {
  $queryRawUnsafe(text: string, ...values: unknown[]): PromiseLike<unknown>;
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
  recordEvent: "run recordEventStatement(event)",
  markHandled: "call weir.mark_handled in SQL",
} as const;

type Caller = keyof typeof ALTERNATIVES;
type Row = Readonly<Record<string, string>>;

/**
 * Runs a statement in a transaction, and returns its only value. Libraries are recognised by their methods, so that
 * none has to be installed. Throws a TypeError for a pool, whose statement would commit on its own.
 */
export async function queryText(tx: Transaction, statement: Statement, caller: Caller): Promise<string> {
  const result = (await run(tx, statement, caller)) as Row[] | { rows: Row[] };
  // Some libraries return the rows themselves, and some can rename columns.
  return Object.values((Array.isArray(result) ? result : result.rows)[0]!)[0]!;
}

function run(tx: Transaction, { text, values }: Statement, caller: Caller): PromiseLike<unknown> {
  const rejectPool = (isPool: boolean, transaction: string): void => {
    if (isPool) throw new TypeError(`${caller} needs a transaction, not a pool: pass ${transaction}.`);
  };
  if ("$queryRawUnsafe" in tx) {
    rejectPool("$connect" in tx, "the argument of prisma.$transaction()");
    return tx.$queryRawUnsafe(text, ...values);
  }
  if ("executeQuery" in tx) {
    rejectPool(!tx.isTransaction, "the argument of db.transaction().execute()");
    const query = { kind: "RawNode", sqlFragments: [text], parameters: [] };
    return tx.executeQuery({ sql: text, parameters: values, query, queryId: { queryId: "weir" } } as never);
  }
  if ("raw" in tx) {
    rejectPool(tx.isTransaction !== true, "the argument of knex.transaction()");
    return tx.raw(text.replace(/\$\d+/g, "?"), values);
  }
  if ("unsafe" in tx) {
    rejectPool(!("savepoint" in tx), "the argument of sql.begin()");
    return tx.unsafe(text, values as never[]);
  }
  if ("execute" in tx) {
    rejectPool(!("rollback" in tx), "the argument of db.transaction()");
    return tx.execute({ getSQL: () => ({ toQuery: () => ({ sql: text, params: values }) }) } as never);
  }
  if (!("query" in tx))
    throw new TypeError(
      `${caller} needs a transaction of pg, Drizzle, Prisma, Kysely, Knex, TypeORM or postgres.js. With another library, ${ALTERNATIVES[caller]}.`,
    );
  if ("createQueryBuilder" in tx || "isTransactionActive" in tx) {
    const typeOrm = tx as TypeOrmObject;
    const runner = (typeOrm.manager ?? typeOrm).queryRunner;
    rejectPool(runner?.isTransactionActive !== true, "the argument of dataSource.transaction()");
  }
  rejectPool("idleCount" in tx, "the client on which you ran BEGIN");
  return tx.query(text, values);
}
