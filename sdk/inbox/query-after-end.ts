import {
  type PgTransaction,
  queryText,
  type Statement,
  type Transaction,
  valueOf,
} from "../outbox-transaction.ts";

/** The members by which a library's transaction leads back to its database. */
interface Members {
  /** Prisma up to version 7 */
  readonly _originalClient?: { $queryRawUnsafe(text: string, ...values: unknown[]): Promise<unknown> };
  /** TypeORM */
  readonly manager?: Members;
  readonly queryRunner?: { readonly connection?: PgTransaction; readonly dataSource?: PgTransaction };
  /** Knex */
  readonly client?: { readonly driver?: { Client: PgClientClass }; readonly connectionSettings: Settings };
  /** Kysely */
  getExecutor?(): { provideConnection<T>(use: (connection: KyselyConnection) => Promise<T>): Promise<T> };
  /** Drizzle */
  readonly session?: { readonly client?: Members };
  /** pg */
  readonly connectionParameters?: Settings;
}

type KyselyConnection = { executeQuery(query: object): Promise<unknown> };
type Settings = { readonly password?: unknown };
type PgClientClass = new (settings: object) => PgTransaction & {
  on(event: "error", listener: () => void): unknown;
  connect(): Promise<unknown>;
  end(): Promise<void>;
};

/** Returns what {@link queryAfterEnd} needs of an open transaction. Kysely reveals its connection only until the end. */
export async function keepForLater(tx: Transaction): Promise<Transaction> {
  const connection = await (tx as Members).getExecutor?.().provideConnection((it) => Promise.resolve(it));
  if (!connection) return tx;
  return { query: (sql: string, parameters: unknown[]) => connection.executeQuery({ sql, parameters }) };
}

/**
 * Runs a statement that only reads in the database of a transaction that has ended. It prefers another connection, because that
 * of `tx` may be closed, or in use again. It rejects with postgres.js 4 and Prisma 8, which offer neither.
 */
export async function queryAfterEnd(tx: Transaction, statement: Statement, limitMs: number): Promise<string> {
  const elsewhere = await queryElsewhere(tx as Members, statement, limitMs).catch(() => undefined);
  return elsewhere ?? (await queryText(tx, statement, "markHandled"));
}

async function queryElsewhere(tx: Members, statement: Statement, limitMs: number): Promise<string | void> {
  const { text, values } = statement;
  const runner = (tx.manager ?? tx).queryRunner;
  const rows = await (tx._originalClient?.$queryRawUnsafe(text, ...values) ??
    (runner?.dataSource ?? runner?.connection)?.query(text, values));
  if (rows) return valueOf(rows);

  const own = tx.session?.client ?? tx;
  const settings = own.connectionParameters ?? tx.client?.connectionSettings;
  if (!settings) return;
  const Client = tx.client?.driver?.Client ?? (own.constructor as PgClientClass);
  const limits = { connectionTimeoutMillis: limitMs, query_timeout: limitMs };
  // The password is not enumerable.
  const client = new Client({ ...settings, password: settings.password, ...limits });
  // A lost connection also fails the statement.
  client.on("error", () => {});
  try {
    await client.connect();
    return valueOf(await client.query(text, values));
  } finally {
    client.end().catch(() => {});
  }
}
