import pg from "pg";

import { OUTBOX_INSTALL_SQL } from "#core/outbox/install-sql.ts";

import { createServiceFolder, NOT_DURABLE, startLocalPostgres } from "../../support/local-services.ts";
import { type Application } from "../../support/outbox/application.ts";
import { queryOnce } from "../../support/postgres/owned-database.ts";

/** The tables in which the handlers work. */
export const WORK_TABLES = `
  create table work (seq bigint generated always as identity, source text, id text);
  create table counter (source text primary key)`;

/** How many transactions the scenarios of a file run on the old server, at most. */
const SPARE_IDS = 2_000;

/** A second PostgreSQL, from which a scenario switches to the application's. */
export interface OldServer extends AsyncDisposable {
  readonly port: number;
}

/**
 * Starts a server that accepts the application's login. The application's own server has committed transactions with
 * the ids that this one uses next, as it may have after a move by logical replication.
 */
export async function startOldServer({ appUrl, superuser }: Application): Promise<OldServer> {
  await using stack = new AsyncDisposableStack();
  const { folder, remove } = createServiceFolder("weir-old-server-");
  stack.defer(remove);
  const { urlOf, stop } = await startLocalPostgres(folder, { ...NOT_DURABLE, max_connections: "200" });
  stack.defer(stop);
  const { username, password, pathname } = new URL(appUrl);
  const [database, admin] = [pathname.slice(1), urlOf("postgres")];
  await queryOnce(admin, `create role ${username} superuser login password ${pg.escapeLiteral(password)}`);
  await queryOnce(admin, `create database ${database}`);
  await queryOnce(urlOf(database), OUTBOX_INSTALL_SQL);
  await queryOnce(urlOf(database), WORK_TABLES);
  await superuser.query(
    `do $$ begin for n in 1..${SPARE_IDS} loop perform txid_current(); commit; end loop; end $$`,
  );
  const owned = stack.move();
  return { port: Number(new URL(admin).port), [Symbol.asyncDispose]: () => owned.disposeAsync() };
}
