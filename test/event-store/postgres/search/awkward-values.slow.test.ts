import { describe } from "vitest";

import { createEventStore } from "#event-store/postgres/index.ts";
import { groupRows } from "#event-store/postgres/search/row-groups/build.ts";
import { type Database } from "#postgres/db/pool.ts";

import { useDatabase } from "../../../support/postgres/fixture.ts";
import { testAwkwardValues } from "../../awkward-values.suite.ts";
import { rollUpAll } from "../rollups/fixture.ts";

async function rollUpAndGroup(db: Database): Promise<void> {
  await rollUpAll(db);
  while ((await groupRows(db, { extensions: ["n"], minOffsets: 1 }))!.lag > 0);
}

describe.each([
  ["in rows and terms alone", async () => {}],
  ["in rollups, row groups and payload columns", rollUpAndGroup],
])("%s", (_, optimize) => {
  const suite = useDatabase();
  testAwkwardValues({
    get db() {
      return suite.db;
    },
    get store() {
      return createEventStore(suite.db);
    },
    optimize: () => optimize(suite.db),
  });
});
