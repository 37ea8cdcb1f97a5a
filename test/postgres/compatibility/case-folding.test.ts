import { expect, test } from "vitest";

import { useDatabase } from "../../support/postgres/fixture.ts";
import { findFoldingErrors } from "./case-folding.ts";

const suite = useDatabase();

test("full-text search in SQL folds every letter as the in-process evaluator does", async () => {
  expect(await findFoldingErrors(suite.db)).toEqual([]);
});
