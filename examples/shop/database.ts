import type pg from "pg";

/** Real services would each have a database of their own. */
export async function createTables(pool: pg.Pool): Promise<void> {
  await pool.query(`
    create schema if not exists shop;
    create table if not exists shop.orders (
      id uuid primary key, item text not null, quantity integer not null, shipped_at timestamptz
    );
    create table if not exists shop.invoices (id uuid primary key, order_id uuid not null)`);
}

/** Listens for the errors of a pool or a connection. The pool opens a new connection when it needs one. */
export function reportLostConnection(error: Error): void {
  console.error(`A database connection was lost: ${error.message}`);
}

/** Commits if `work` resolves, and otherwise rolls back. It resolves only if the transaction has committed. */
export async function inTransaction<T>(pool: pg.Pool, work: (tx: pg.PoolClient) => Promise<T>): Promise<T> {
  const tx = await pool.connect();
  // Without a listener, a connection that closes between two queries would end the process.
  tx.on("error", reportLostConnection);
  try {
    await tx.query("begin");
    const result = await work(tx);
    // If `work` has caught the error of a statement, COMMIT rolls back without an error.
    const { command } = await tx.query("commit");
    if (command !== "COMMIT")
      throw new Error("The transaction rolled back, because a statement in it failed.");
    tx.off("error", reportLostConnection).release();
    return result;
  } catch (error) {
    // Closing the connection rolls the transaction back.
    tx.release(true);
    throw error;
  }
}
