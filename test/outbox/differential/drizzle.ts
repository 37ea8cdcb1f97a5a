import type * as Drizzle from "drizzle-orm";
import type * as Core from "drizzle-orm/pg-core";

import { connectPostgresJs, giveUp, pgOptions, type Service, type Setting, type Untyped } from "./service.ts";

export function connectDrizzle(setting: Setting, driver: "node-postgres" | "postgres-js"): Service {
  const { require, url, note, log } = setting;
  const { eq, is, relations, sql, TransactionRollbackError } = require("drizzle-orm") as typeof Drizzle;
  const { integer, pgTable, PgTransaction, serial, text } = require("drizzle-orm/pg-core") as typeof Core;
  const carts = pgTable("carts", {
    id: serial().primaryKey(),
    name: text().$defaultFn(() => (log("$defaultFn"), "unnamed")),
    state: text().$onUpdate(() => (log("$onUpdate"), "touched")),
    total: integer(),
  });
  const lines = pgTable("lines", { id: serial().primaryKey(), price: integer(), cartId: integer() });
  const schema = {
    carts,
    lines,
    ofCarts: relations(carts, ({ many }) => ({ lines: many(lines) })),
    ofLines: relations(lines, ({ one }) => ({
      cart: one(carts, { fields: [lines.cartId], references: [carts.id] }),
    })),
  };
  let last = "";
  // The log has the inbox's own statements too. It must not show a commit that has not happened.
  function logQuery(query: string): void {
    if (query === "commit" && last === "begin") log("an empty transaction");
    last = query;
    if (/carts|lines|savepoint/.test(query)) log("query", query);
  }
  const pool =
    driver === "postgres-js" ? connectPostgresJs(setting) : new (require("pg").Pool)(pgOptions(url));
  const db = require(`drizzle-orm/${driver}`).drizzle(pool, { schema, logger: { logQuery } });
  const patterns: Service["patterns"] = {
    async "values that the database and the schema set"(tx) {
      await note("cart", await tx.insert(carts).values({}).returning());
      await tx.insert(lines).values({ price: 10, cartId: 1 });
      await note("changed", await tx.update(carts).set({ name: "a" }).where(eq(carts.id, 1)).returning());
      await note("related", await tx.query.carts.findMany({ with: { lines: true } }));
      await note("locked", await tx.select().from(carts).for("update"));
    },
    async "nested transactions"(tx) {
      const add = (to: Untyped, name: string): Promise<unknown> =>
        to.insert(carts).values({ name }).returning();
      await note(
        "result",
        await tx.transaction((nested: Untyped) => nested.transaction((inner: Untyped) => add(inner, "a"))),
      );
      await note(
        "sql error",
        await tx
          .transaction((nested: Untyped) => add(nested, "a"))
          .catch((error: Untyped) => error.cause.code),
      );
      await note(
        "thrown",
        await tx.transaction((nested: Untyped) => add(nested, "b").then(giveUp)).catch(String),
      );
      const undone = tx.transaction(async (nested: Untyped) => (await add(nested, "c"), nested.rollback()));
      await note(
        "rollback",
        await undone.catch((error: unknown) => error instanceof TransactionRollbackError),
      );
    },
    async "a savepoint in SQL"(tx) {
      await tx.execute(sql`savepoint s`);
      await tx.insert(carts).values({ name: "a" });
      await tx.execute(sql`rollback ${sql.raw("to savepoint s")}`);
      await note("left", await tx.select().from(carts));
    },
    async "rollback()"(tx) {
      await note("cart", await tx.insert(carts).values({}).returning());
      tx.rollback();
    },
    async "prepared and dynamic queries"(tx) {
      const add = tx
        .insert(carts)
        .values({ name: sql.placeholder("name") })
        .returning()
        .prepare("add");
      await note("added", [await add.execute({ name: "a" }), await add.execute({ name: "b" })]);
      const query = tx.select().from(carts).$dynamic();
      await note("same builder", query.where(eq(carts.name, "b")) === query);
      await note("found", [await query, query.toSQL(), await tx.$count(carts)]);
    },
    async identity(tx) {
      await tx.select().from(carts);
      await note("same", [
        is(tx, PgTransaction),
        tx instanceof PgTransaction,
        tx.query.carts === tx.query.carts,
      ]);
    },
    async "a deferred constraint that fails the commit"(tx) {
      await note("inserted", await tx.insert(lines).values({ price: 10, cartId: 9 }).returning());
    },
  };
  return {
    client: db,
    transact: (run) => db.transaction(run),
    runners: [(tx, query) => tx.execute(query), (tx, query) => tx.execute(sql.raw(query))],
    close: () => pool.end(...(driver === "postgres-js" ? [{ timeout: 5 }] : [])),
    patterns,
  };
}
