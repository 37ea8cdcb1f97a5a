import { listIndices } from "#event-store/opensearch/catalog/indices.ts";
import { type Cluster } from "#event-store/opensearch/cluster.ts";
import { startGrouping } from "#event-store/opensearch/groups/state.ts";
import { createOpenSearchMaintenance, createOpenSearchStore } from "#event-store/opensearch/index.ts";
import { refresh } from "#event-store/opensearch/refresh.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { settleGroups, useOpenSearch } from "./opensearch/fixture.ts";
import { silentLogger } from "../support/logger.ts";
import { testEventStore } from "./conformance.suite.ts";

const MIN_EVENTS = 70;

const suite = useOpenSearch();

testEventStore({
  get db() {
    return suite.db;
  },
  get store() {
    return createOpenSearchStore(suite.cluster, suite.db, { minEvents: MIN_EVENTS });
  },
  minEvents: MIN_EVENTS,
  isAtomic: false,
  share: 0.1,
  get maintenance() {
    const { cluster, db } = suite;
    return createOpenSearchMaintenance({
      cluster,
      db,
      telemetry: createTelemetry(silentLogger),
      log: silentLogger,
    });
  },
  async clear() {
    const { cluster, db } = suite;
    const names = (await listIndices(db.pool)).map(({ name }) => name);
    // Creating an index is slow, but so is searching many.
    if (names.length > 3) {
      await cluster.deleteIndices();
      await db.pool.query("delete from events.opensearch_index");
    } else if (names.length > 0) await deleteDocuments(cluster, names);
    await db.pool.query(
      "delete from events.timeless_key; update events.committed_offsets set offsets = '{}'; delete from events.row_group",
    );
    await startGrouping(db);
  },
  optimize: () => settleGroups(suite),
});

async function deleteDocuments(cluster: Cluster, indices: readonly string[]): Promise<void> {
  await refresh(cluster, indices);
  const { hits } = await cluster.request<{ hits: { hits: { _index: string; _id: string }[] } }>({
    method: "POST",
    path: `/${indices.join()}/_search`,
    body: { size: 10_000, _source: false },
  });
  const lines = hits.hits
    .map(({ _index, _id }) => `${JSON.stringify({ delete: { _index, _id } })}\n`)
    .join("");
  if (lines !== "")
    await cluster.request({ method: "POST", path: "/_bulk", query: { refresh: true }, lines });
}
