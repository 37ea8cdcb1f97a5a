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

/** Commits if `work` resolves, and otherwise rolls back. */
export async function inTransaction<T>(pool: pg.Pool, work: (tx: pg.PoolClient) => Promise<T>): Promise<T> {
  const tx = await pool.connect();
  try {
    await tx.query("begin");
    const result = await work(tx);
    await tx.query("commit");
    tx.release();
    return result;
  } catch (error) {
    // Closing the connection rolls the transaction back.
    tx.release(true);
    throw error;
  }
}
