import type pg from "pg";
import { describe, test } from "vitest";

import { Client } from "#postgres-client/client.ts";
import { runPipeline } from "#postgres/db/pipeline.ts";
import { type DatabaseOptions } from "#postgres/db/pool.ts";

import { openDatabase } from "../../support/postgres/fixture.ts";
import { type LossyLink, startLossyLink } from "../../support/postgres/lossy-link.ts";
import { createOwnedDatabase, queryOnce } from "../../support/postgres/owned-database.ts";
import { startPgBouncer } from "../../support/postgres/pgbouncer.ts";

/**
 * Replaces the 40 seconds after which a silent session counts as dead. It is short, because every DROP DATABASE on the
 * server waits for a session that is cut while the server sends.
 */
export const LIMIT_MS = 4_000;
/** A healthy session ends too if its process stalls for half of the limit, as it can for seconds on a busy machine. */
const HEALTHY_LIMIT_MS = 12_000;

const withLimit = (ms: number): Partial<DatabaseOptions> => ({
  settings: { idle_session_timeout: `${ms}`, idle_in_transaction_session_timeout: `${ms}` },
});
/** The options of a pool with the short limit. */
export const IMPATIENT: Partial<DatabaseOptions> = withLimit(LIMIT_MS);

/** Resolves when the link is cut. The statement never gets its answer. */
const during = (cut: Promise<unknown>, statement: Promise<unknown>): Promise<unknown> =>
  Promise.race([cut, statement]);

const CUTS: Readonly<Record<string, (client: pg.ClientBase, link: LossyLink) => unknown>> = {
  idle: (_, link) => link.cut(),
  "in a transaction": (client, link) => client.query("begin").then(() => link.cut()),
  "in the first message": (client, link) => during(link.cutAfter("half"), client.query("select 'halfway'")),
  "in a later message": (client, link) =>
    during(link.cutAfter("half"), client.query("select $1::text", ["halfway"])),
  "while preparing": (client, link) =>
    during(link.cutAfter("half"), runPipeline(client, [{ name: "new", text: "select 'halfway'" }])),
  "in a COPY": (client, link) =>
    during(
      link.cutAfter("half"),
      runPipeline(client, [{ text: "copy line from stdin", input: Buffer.from("halfway\n") }]),
    ),
  "while the server sends": (client, link) =>
    during(link.cutAfter("1e6)", 1), client.query("select repeat('x', 1000) from generate_series(1, 1e6)")),
};

/** Defines the test of a silent cut in every state of a session. `server` returns a superuser URL, and defaults to the run's. */
export function describeNetworkCut({
  server,
  isPooled = false,
}: {
  server?: () => string;
  isPooled?: boolean;
}): void {
  describe.concurrent(`a silent network cut${isPooled ? " before a session pooler" : ""}`, () => {
    test("ends sessions in every state and frees their locks, although they fill every slot", async ({
      expect,
    }) => {
      await using stack = new AsyncDisposableStack();
      const database = stack.use(await createOwnedDatabase({}, server?.()));
      await queryOnce(database.url, "create table line (text text)");
      const states = Object.keys(CUTS);
      const { url } = isPooled
        ? stack.use(
            await startPgBouncer(database.url, { pool_mode: "session", max_client_conn: states.length + 1 }),
          )
        : database;
      const cuts = [];
      for (const [index, state] of states.entries()) {
        const link = stack.use(await startLossyLink(url));
        const client = await stack.use(openDatabase(link.url, IMPATIENT)).pool.connect();
        stack.defer(() => {
          link[Symbol.dispose]();
          client.release(true);
        });
        await client.query(`select pg_advisory_lock(7, ${index})`);
        cuts.push(() => CUTS[state]!(client, link));
      }
      if (isPooled) {
        // The slot that checking the pooler needed.
        const spare = new Client({ connectionString: url }).on("error", () => {});
        await stack.adopt(spare, () => spare.end()).connect();
      } else
        await queryOnce(
          database.superuserUrl,
          `alter role ${database.name} connection limit ${states.length}`,
        );
      await expect(queryOnce(url, "select")).rejects.toThrow(/too many connections|no more connections/);

      await Promise.all(cuts.map((cut) => cut()));

      const { pool } = stack.use(openDatabase(url, { ...IMPATIENT, poolSize: 1 }));
      const held = `select objid from pg_locks join pg_database on oid = database
        where locktype = 'advisory' and classid = 7 and datname = current_database()`;
      const alive = async () =>
        (await pool.query<{ objid: number }>(held)).rows.map(({ objid }) => states[objid]);
      await expect.poll(alive, { interval: 200 }).toEqual([]);
    });

    test("does not end a healthy session that idles with a lock, or runs a long statement", async ({
      expect,
    }) => {
      await using database = await createOwnedDatabase({}, server?.());
      await using pooler = isPooled
        ? await startPgBouncer(database.url, { pool_mode: "session" })
        : undefined;
      await using db = openDatabase((pooler ?? database).url, withLimit(HEALTHY_LIMIT_MS));
      using stack = new DisposableStack();
      const clients = [];
      for (let count = 0; count < 3; count++)
        clients.push(stack.adopt(await db.pool.connect(), (client) => client.release()));
      for (const client of clients) await client.query("select pg_advisory_lock_shared(7)");

      await db.pool.query("select pg_sleep($1)", [(1.75 * HEALTHY_LIMIT_MS) / 1_000]);

      for (const client of clients)
        expect((await client.query("select pg_advisory_unlock_shared(7) as held")).rows).toEqual([
          { held: true },
        ]);
    });
  });
}
