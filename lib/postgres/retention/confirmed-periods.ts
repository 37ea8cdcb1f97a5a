import { type DeliveryPeriods } from "#core/retention/delivery-periods.ts";

import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";

/** The periods that an operator has confirmed, or that needed no consent. */
export interface ConfirmedPeriods {
  readonly periods: DeliveryPeriods;
  /** How long ago they were saved, by the database's clock. */
  readonly ageMs: number;
}

/** Reads the confirmed periods. There are none until a worker with the deliver role has run. */
export async function readConfirmedPeriods(db: Database): Promise<ConfirmedPeriods | undefined> {
  const text = `select periods, 1000 * extract(epoch from now() - confirmed_at)::float8 as "ageMs" from admin.confirmed_delivery_periods`;
  const [row] = await read<ConfirmedPeriods>(db, { text });
  return row;
}

const SAVE = `
insert into admin.confirmed_delivery_periods as known (periods) values ($1)
on conflict (only_row) do update set periods = $1, confirmed_at = now() where known.periods = $2`;

/** Saves periods as confirmed. Returns false, and does nothing, if the confirmed periods are no longer `previous`. */
export async function savePeriods(
  db: Database,
  { expiryMs, failedMs }: DeliveryPeriods,
  previous: DeliveryPeriods | undefined,
): Promise<boolean> {
  const { rowCount } = await db.pool.query({
    text: SAVE,
    values: [{ expiryMs, failedMs }, previous ?? null],
  });
  return rowCount === 1;
}

/** Whether the installation has any delivery, in any state. */
export async function hasDeliveries(db: Database): Promise<boolean> {
  return (await read(db, { text: "select from delivery.delivery limit 1" })).length > 0;
}
