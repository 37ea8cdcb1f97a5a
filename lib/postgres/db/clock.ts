import { microsSql } from "./encoding/columns.ts";
import { type Tx } from "./tx.ts";

/** Returns the time on the database's clock, in microseconds since 1970. */
export async function databaseTime(db: Pick<Tx, "query">): Promise<bigint> {
  const text = `select ${microsSql("now()")} as micros`;
  return BigInt((await db.query<{ micros: string }>({ name: "clock.now", text })).rows[0]!.micros);
}
