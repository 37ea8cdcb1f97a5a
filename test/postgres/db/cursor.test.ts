import { expect, test } from "vitest";

import { forEachRow, type TextRow } from "#postgres/db/cursor.ts";
import { transaction } from "#postgres/db/tx.ts";

import { useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();

test("every row is visited once and in order, wherever the last chunk ends", async () => {
  await transaction(suite.db, async (tx) => {
    for (const length of [0, 1, 512, 513, 1_024, 1_500]) {
      const rows: TextRow[] = [];
      const query = { text: "select n, null from generate_series(1, $1::int) as n", values: [length] };
      await forEachRow(tx, query, (row) => rows.push(row));
      expect(rows).toEqual(Array.from({ length }, (_, index) => [String(index + 1), null]));
    }
  });
});

test("an error in a later chunk, or in a visit while the next chunk is fetched, fails the transaction", async () => {
  const query = { text: "select 1 / (1000 - n) from generate_series(1, 2000) as n", values: [] };
  const visitAll = (visit: () => void): Promise<void> =>
    transaction(suite.db, (tx) => forEachRow(tx, query, visit));
  await expect(visitAll(() => {})).rejects.toThrow("division by zero");
  await expect(
    visitAll(() => {
      throw new Error("the visit failed");
    }),
  ).rejects.toThrow("the visit failed");
});
