import { ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { cursorKey } from "../schema/tables/tenants.ts";

/** Reads the installation's key for tenants' cursors and page tokens. It never changes. */
export async function readCursorKey(db: Database): Promise<Uint8Array> {
  const [row] = await ormRead(db).select().from(cursorKey);
  return row!.key;
}
