import { createGlob } from "#core/filter/strings.ts";
import { type OpenSearchConfig } from "#runtime/settings/opensearch.ts";

/** The longest value, in UTF-8 bytes, that Lucene can index or aggregate. */
export const MAX_TERM_BYTES = 32_766;

const TERMS = { type: "keyword", doc_values: false };
/** For facets only: filters use `leaves`. A character has up to three bytes. */
const FACET = { type: "keyword", index: false, ignore_above: MAX_TERM_BYTES / 3 };
const SOURCE_ONLY = { type: "keyword", index: false, doc_values: false };

const SOURCE_FIELDS = ["attributes", "text", "base64"];

/** Any other value of these settings can lose, change or hide events. An operator can set them on an open index. */
const SAFE_SETTINGS = {
  "index.translog.durability": "request",
  "index.default_pipeline": "_none",
  "index.final_pipeline": "_none",
  "index.search.default_pipeline": "_none",
};

/** No field depends on an event's content, so events cannot make the mapping grow. document.ts fills them. */
const MAPPINGS = {
  dynamic: "strict",
  // `_update` and `_reindex` would drop the other fields. Always write whole documents.
  // The defaults are spelled out, because an index template would otherwise replace them.
  _source: { enabled: true, includes: SOURCE_FIELDS, excludes: [] },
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
      ...SAFE_SETTINGS,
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

/** Returns the safe value of each of an index's settings that has another value. */
export function correctSettings(
  settings: Readonly<Record<string, string>>,
): Readonly<Record<string, string>> {
  return Object.fromEntries(
    Object.entries(SAFE_SETTINGS).filter(([name, safe]) => (settings[name] ?? safe).toLowerCase() !== safe),
  );
}

/** The part of an index's mapping that says what it keeps of each document. */
export interface SourceMapping {
  readonly enabled?: boolean;
  readonly excludes?: readonly string[];
}

/** Whether an index keeps everything that Weir reads back. */
export function keepsEvents({ enabled = true, excludes = [] }: SourceMapping = {}): boolean {
  const excludesField = (pattern: string): boolean =>
    pattern.includes("*")
      ? SOURCE_FIELDS.some(createGlob(pattern.split("*")))
      : SOURCE_FIELDS.includes(pattern);
  return enabled && !excludes.some(excludesField);
}
