import type * as Module from "kysely";

import { pgOptions, type Service, type Setting, type Untyped } from "./service.ts";

export function connectKysely({ require, url, note, log }: Setting): Service<Module.Transaction<Untyped>> {
  const { Kysely, NoResultError, PostgresDialect, sql, Transaction } = require("kysely") as typeof Module;
  const db = new Kysely<Untyped>({
    dialect: new PostgresDialect({ pool: new (require("pg").Pool)(pgOptions(url)) }),
    log: ({ level, query }) =>
      /carts|lines|^(commit|rollback)$/.test(query.sql) ? note(level, query.sql) : undefined,
  });
  const plugin: Module.KyselyPlugin = {
    transformQuery: ({ node }) => (log("transformQuery", node.kind), node),
    transformResult: async ({ result }) => (await note("transformResult", [...result.rows]), result),
  };
  const add = (tx: Module.Kysely<Untyped>, name: string) =>
    tx.insertInto("carts").values({ name }).returningAll();
  return {
    client: db,
    transact: (run) => db.transaction().execute(run),
    runners: [(tx, text) => sql.raw(text).execute(tx)],
    close: () => db.destroy(),
    patterns: {
      async "values that the database sets"(tx) {
        await note("cart", await add(tx, "a").executeTakeFirstOrThrow());
        await note("result", await tx.insertInto("lines").values({ price: 10, cartId: 1 }).execute());
        await note("total", await tx.selectFrom("carts").select("total").forUpdate().executeTakeFirst());
        const missing = tx.selectFrom("carts").selectAll().where("id", "=", 9).executeTakeFirstOrThrow();
        await note("missing", await missing.catch((error: unknown) => error instanceof NoResultError));
      },
      async "plugins and copies"(tx) {
        await add(tx.withPlugin(plugin), "a").execute();
        await add(tx.withSchema("public"), "b").withPlugin(plugin).execute();
        await note("compiled", [...(await tx.executeQuery(add(tx, "c").compile())).rows]);
      },
      async "a savepoint around an SQL error"(tx) {
        await add(tx, "a").execute();
        await sql`savepoint s`.execute(tx);
        await note(
          "error",
          await add(tx, "a")
            .execute()
            .catch(({ code }) => code),
        );
        await sql`rollback to savepoint s`.execute(tx);
        await add(tx, "b").execute();
      },
      async "code that joins a transaction if there is one"(tx) {
        await note("is one", [
          tx.isTransaction,
          tx instanceof Transaction,
          tx.getExecutor() === tx.getExecutor(),
        ]);
        await note("nested", await (async () => tx.transaction())().catch(String));
        await add(tx, "a")
          .$if(true, (builder) => builder.onConflict((on) => on.doNothing()))
          .execute();
      },
      async "a deferred constraint that fails the commit"(tx) {
        await note("inserted", await tx.insertInto("lines").values({ price: 10, cartId: 9 }).execute());
      },
    },
  };
}
