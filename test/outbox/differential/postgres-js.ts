import type postgres from "postgres";

import { connectPostgresJs, giveUp, type Service, type Setting, template } from "./service.ts";

export function connectPlainPostgresJs(setting: Setting): Service<postgres.TransactionSql> {
  const { note, log } = setting;
  const onnotice = ({ message }: postgres.Notice): unknown =>
    message?.startsWith("cart") && log("notice", message);
  const sql: postgres.Sql = connectPostgresJs(setting, { onnotice });
  return {
    transact: (run) => sql.begin(run),
    runners: [(tx, text) => tx.unsafe(text), (tx, text) => tx(template(text))],
    close: () => sql.end({ timeout: 5 }),
    patterns: {
      async "values that the database sets"(tx) {
        const carts = await tx`insert into carts ${tx({ name: "a" })} returning *`;
        await note("cart", [[...carts], carts.count, carts.command]);
        await tx`insert into lines ${tx([{ price: 10, cartId: 1 }])}`;
        await note("total", [
          ...(await tx`select ${tx("total")} from carts ${tx`where id = ${1}`}`.values()),
        ]);
      },
      async savepoints(tx) {
        await note(
          "result",
          await tx.savepoint(async (nested) => (await nested`insert into carts (name) values ('a')`).count),
        );
        await note(
          "sql error",
          await tx
            .savepoint((nested) => nested`insert into carts (name) values ('a')`)
            .catch(({ code }) => code),
        );
        const undone = tx.savepoint("named", (nested) =>
          nested`insert into carts (name) values ('b')`.then(giveUp),
        );
        await note("thrown", await undone.catch(String));
        await tx.savepoint((nested) => [nested`insert into carts (name) values ('c')`]);
      },
      async "cursors, forEach and notices"(tx) {
        for await (const rows of tx`select generate_series(1, 3) as n`.cursor(2))
          await note("rows", [...rows]);
        await tx`select generate_series(1, 2) as n`.forEach((row) => log("row", row));
        await tx`do $$ begin raise notice 'cart added'; end $$`;
      },
      async "values that look like statements"(tx) {
        await tx`insert into carts ${tx([Object.assign(Object.create(null), { name: "abort" })])}`;
        await note("found", (await tx`select from carts where name in ${tx(["abort"])}`).count);
      },
      async "pipelined queries"(tx) {
        const added = ["a", "b"].map((name) => tx`insert into carts (name) values (${name}) returning id`);
        await note("ids", (await Promise.all(added)).flat());
      },
      async "a deferred constraint that fails the commit"(tx) {
        await note("inserted", (await tx`insert into lines (price, "cartId") values (10, 9)`).count);
      },
    },
  };
}
