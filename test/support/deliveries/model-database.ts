import { hash } from "node:crypto";
import type pg from "pg";

import { Client } from "#postgres-client/client.ts";
import { type Database } from "#postgres/db/pool.ts";

import { createTestDatabase } from "../database.ts";
import { openDatabase } from "../postgres/fixture.ts";
import { type Clock, CLOCK_SETTINGS, installClock } from "./clock.ts";

/** A database with a clock, for tests that repeat the same statements after each of hundreds of steps. */
export interface ModelDatabase extends AsyncDisposable {
  readonly db: Database;
  readonly clock: Clock;
}

/** Prepares the selects that Drizzle builds. Planning the one for a subscription's health takes far longer than running it. */
class PreparingClient extends Client {
  override query(statement: unknown, ...rest: unknown[]): never {
    const { name, text, rowMode } = statement as Partial<pg.QueryArrayConfig>;
    const isUnprepared = name === undefined && rowMode === "array" && text?.startsWith("select");
    const prepared = isUnprepared ? { ...(statement as object), name: hash("sha1", text!) } : statement;
    return super.query(prepared as never, ...(rest as [])) as never;
  }
}

/** Creates a migrated database whose connections plan a query only once. Disposing of it drops it. */
export async function openModelDatabase(): Promise<ModelDatabase> {
  await using stack = new AsyncDisposableStack();
  const { url } = stack.use(await createTestDatabase());
  const settings = { ...CLOCK_SETTINGS, plan_cache_mode: "force_generic_plan" };
  const db = stack.use(openDatabase(url, { settings, Client: PreparingClient }));
  const clock = await installClock(db);
  const owned = stack.move();
  return { db, clock, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}
