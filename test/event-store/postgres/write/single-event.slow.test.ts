import { expect, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { insertNew } from "#event-store/postgres/write/events.ts";
import { transaction } from "#postgres/db/tx.ts";

import { awkwardEvents } from "../../../support/awkward-values.ts";
import { sketchEvent, useDatabase } from "../../../support/postgres/fixture.ts";
import { createRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";

const suite = useDatabase();

/** The rows that these batches leave, each as its columns in JSON. Deletes them afterwards. */
function rowsOf(batches: readonly (readonly StoredEvent[])[]): Promise<unknown[]> {
  return transaction(suite.db, async (tx) => {
    await tx.pipeline(batches.flatMap((batch) => insertNew(batch)));
    const text = `with deleted as (delete from events.event returning *)
      select (to_jsonb(deleted) - 'stored_at')::text as columns from deleted order by "offset"`;
    return (await tx.query({ text })).rows;
  });
}

test("an event that is stored alone gets the same row as in a batch, whatever its values", async () => {
  const times = ["0001-01-01T00:00:00Z", "9999-12-31T23:59:59.999999Z", new Date().toISOString()];
  const events = awkwardEvents(createRandom(SEED)).map((sketch, at) =>
    sketchEvent({ ...sketch, offset: 2n ** 62n + BigInt(at), time: times[at % times.length]! }),
  );
  const together = await rowsOf([events]);
  expect(together).toHaveLength(events.length);
  expect(await rowsOf(events.map((each) => [each]))).toEqual(together);
});
