import { createOpenSearchStore } from "#event-store/opensearch/index.ts";

import { testAwkwardValues } from "../awkward-values.suite.ts";
import { settleGroups, useOpenSearch } from "./fixture.ts";

const suite = useOpenSearch();

testAwkwardValues({
  get db() {
    return suite.db;
  },
  get store() {
    return createOpenSearchStore(suite.cluster, suite.db);
  },
  optimize: () => settleGroups(suite),
});
