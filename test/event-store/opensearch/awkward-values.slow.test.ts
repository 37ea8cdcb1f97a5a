import { beforeAll, expect, test } from "vitest";

import { discardGroups, readGroupProgress } from "#event-store/index.ts";
import { compareAllGroups } from "#event-store/opensearch/groups/compare.ts";
import { createOpenSearchStore } from "#event-store/opensearch/index.ts";
import { transaction } from "#postgres/db/tx.ts";

import { testAwkwardValues } from "../awkward-values.suite.ts";
import { settleGroups, useOpenSearch } from "./fixture.ts";

const suite = useOpenSearch();

// Storing then builds groups, so a value that they could not take would block it.
beforeAll(() => settleGroups(suite));

testAwkwardValues({
  get db() {
    return suite.db;
  },
  get store() {
    return createOpenSearchStore(suite.cluster, suite.db, { facetExtensions: ["n"] });
  },
  optimize: () => settleGroups(suite),
});

test("the row groups agree with the documents, also after a rebuild", async () => {
  const compare = () => compareAllGroups(suite.cluster, suite.db, new AbortController().signal);
  const agreement = { agreeingEvents: (await readGroupProgress(suite.db.pool)).events, differences: [] };
  expect(await compare()).toEqual(agreement);
  await transaction(suite.db, discardGroups);
  await settleGroups(suite);
  expect(await compare()).toEqual(agreement);
});
