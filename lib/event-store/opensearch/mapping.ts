import { type OpenSearchConfig } from "#runtime/settings/opensearch.ts";

/** The longest value, in UTF-8 bytes, that Lucene can index or aggregate. */
export const MAX_TERM_BYTES = 32_766;

const TERMS = { type: "keyword", doc_values: false };
/** For facets only: filters use `leaves`. A character has up to three bytes. */
const FACET = { type: "keyword", index: false, ignore_above: MAX_TERM_BYTES / 3 };
const SOURCE_ONLY = { type: "keyword", index: false, doc_values: false };

/** No field depends on an event's content, so events cannot make the mapping grow. document.ts fills them. */
const MAPPINGS = {
  dynamic: "strict",
  // `_update` and `_reindex` would drop the other fields. Always write whole documents.
  _source: { includes: ["attributes", "text", "base64"] },
  properties: {
    /** In microseconds since 1970, like `stored_at` and `log`. */
    time: { type: "long" },
    /** `time` in whole seconds. Aggregations use doubles, which cannot hold every microsecond. */
    second: { type: "long", index: false },
    /** In milliseconds since 1970. */
    receive_time: { type: "long" },
    stored_at: { type: "long" },
    topic: { type: "keyword" },
    /** When reading of the topic's log began; 0 for its first. */
    log: { type: "long" },
    partition: { type: "long" },
    offset: { type: "long" },
    source: { type: "keyword" },
    id: { type: "keyword" },
    type: { type: "keyword" },
    tenant: { type: "keyword" },
    severity: { type: "byte" },
    data_size: { type: "integer" },
    subject: FACET,
    tags: FACET,
    /** "name=value" for each extension. */
    ext: FACET,
    leaves: TERMS,
    words: TERMS,
    attributes: SOURCE_ONLY,
    text: SOURCE_ONLY,
    base64: SOURCE_ONLY,
  },
};

/** The settings and mappings of a new index. */
export function indexDefinition({
  shards,
  replicas,
}: Pick<OpenSearchConfig, "shards" | "replicas">): Record<"settings" | "mappings", object> {
  return {
    settings: {
      number_of_shards: shards,
      number_of_replicas: replicas,
      "write.wait_for_active_shards": Math.min(2, replicas + 1),
      // A cluster or a template can have other defaults. With segment replication, a replica lags behind a refresh, so
      // a tail would pass over events.
      "replication.type": "DOCUMENT",
      "translog.durability": "request",
      codec: "best_compression",
      // Readers refresh when they need to. This only limits how much they find to do.
      refresh_interval: "10s",
      // The order of searches, so that a segment is read only as far as a page needs.
      "sort.field": ["time", "partition", "offset"],
      "sort.order": ["desc", "desc", "desc"],
      // By default, a segment keeps the bytes of erased events until a tenth of it is deleted.
      "merge.policy.expunge_deletes_allowed": 0,
    },
    mappings: MAPPINGS,
  };
}
