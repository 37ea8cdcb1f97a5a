import { EventEmitter } from "node:events";
import type pg from "pg";

import { pgOptions, type Service, type Setting } from "./service.ts";

const ADD_CART = "insert into carts (name) values ($1) returning *";

/** A client with the fields that applications add to it. */
type Client = pg.PoolClient & { author?: object; cache?: Map<string, object> };

export function connectPg({ require, url, note, log }: Setting): Service<Client> {
  const { Pool, Query } = require("pg") as typeof pg;
  const pool = new Pool(pgOptions(url));
  const cache = new Map<string, object>();
  pool.on("connect", (client: Client) => {
    client.cache = cache;
    client.on("notice", ({ message }) => message?.startsWith("cart") && log("notice", message));
  });
  return {
    client: pool,
    async transact(run) {
      const client = await pool.connect();
      try {
        await client.query("begin");
        await run(client);
        await client.query("commit");
      } catch (error) {
        await client.query("rollback");
        throw error;
      } finally {
        client.release();
      }
    },
    runners: [(tx, text) => tx.query(text), (tx, text) => tx.query({ text })],
    close: () => pool.end(),
    patterns: {
      async "values that the database sets"(tx) {
        await note("cart", (await tx.query(ADD_CART, ["a"])).rows);
        await tx.query(`insert into lines (price, "cartId") values (10, 1)`);
        await note("total", (await tx.query({ text: "select total from carts", rowMode: "array" })).rows);
      },
      async "a savepoint around an SQL error"(tx) {
        await tx.query(ADD_CART, ["a"]);
        await tx.query("savepoint s");
        await note(
          "error",
          await tx.query(ADD_CART, ["a"]).catch(({ code, constraint }) => [code, constraint]),
        );
        await tx.query("rollback to savepoint s");
        await tx.query(ADD_CART, ["b"]);
      },
      async "callbacks, prepared statements and query objects"(tx) {
        await note(
          "callback",
          await new Promise((resolve) => tx.query(ADD_CART, ["a"], (_, { rows }) => resolve(rows))),
        );
        await note("prepared", (await tx.query({ name: "add", text: ADD_CART, values: ["b"] })).rows);
        const query = new Query("select name from carts order by 1");
        log("same query", tx.query(query) === query);
        await new Promise((resolve) => query.on("row", (row) => log("row", row)).on("end", resolve));
      },
      async listeners(tx) {
        const listener = (): void => log("own listener");
        await note("emitter", [
          tx instanceof EventEmitter,
          tx.on("notice", listener) instanceof EventEmitter,
        ]);
        await tx.query("do $$ begin raise notice 'cart added'; end $$");
        tx.off("notice", listener);
        await tx.query("do $$ begin raise notice 'cart changed'; end $$");
      },
      async "fields on the client"(tx) {
        const user = { name: "Ada" };
        tx.author = user;
        await note("same objects", [tx.author === user, tx.cache === cache, structuredClone(tx.author)]);
      },
      async "local settings and advisory locks"(tx) {
        await tx.query("select set_config('app.tenant', 'acme', true), pg_advisory_xact_lock(1)");
        await note("tenant", (await tx.query("show app.tenant")).rows);
        await note("locked", (await pool.query("select pg_try_advisory_xact_lock(1) as got")).rows);
      },
      async "a deferred constraint that fails the commit"(tx) {
        await note(
          "inserted",
          (await tx.query(`insert into lines (price, "cartId") values (10, 9)`)).rowCount,
        );
      },
    },
  };
}
