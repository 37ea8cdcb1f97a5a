import { awsRegion, file, integer, listOf, text, url } from "./schemas.ts";
import { defineGroup } from "./setting.ts";

/** The OpenSearch cluster that keeps the events. */
export interface OpenSearchConfig {
  readonly urls: readonly string[];
  readonly username: string | undefined;
  readonly password: string | undefined;
  /** If set, requests are signed with AWS Signature Version 4. */
  readonly awsRegion: string | undefined;
  /** The cluster's certificate authority in PEM. Undefined means the public ones. */
  readonly ca: string | undefined;
  readonly indexPrefix: string;
  readonly shards: number;
  readonly replicas: number;
  /** How many days of events a new index holds. Undefined means that the retention decides. */
  readonly indexDays: number | undefined;
}

/** The settings behind {@link OpenSearchConfig}. `cluster` is undefined if PostgreSQL keeps the events. */
export const OPENSEARCH = defineGroup({
  title: "OpenSearch",
  settings: {
    urls: {
      name: "WEIR_OPENSEARCH_URL",
      schema: listOf(url("http:", "https:")).refine((urls) => urls.length > 0, "must name at least one node"),
      unit: "list of URLs",
      secret: true,
      description:
        "Keeps events in this OpenSearch cluster instead of PostgreSQL, such as https://search:9200. With several nodes, requests go to the nodes that respond.",
    },
    username: {
      name: "WEIR_OPENSEARCH_USERNAME",
      schema: text,
      unit: "text",
      description: "The user for HTTP Basic authentication.",
    },
    password: {
      name: "WEIR_OPENSEARCH_PASSWORD",
      schema: text,
      unit: "text",
      secret: true,
      description: "The password for HTTP Basic authentication.",
    },
    awsRegion: {
      name: "WEIR_OPENSEARCH_AWS_REGION",
      schema: awsRegion,
      unit: "text",
      description:
        "Signs requests for an Amazon OpenSearch Service domain in this region. Credentials come from the AWS SDK's default provider chain.",
    },
    ca: {
      name: "WEIR_OPENSEARCH_CA_FILE",
      schema: file,
      unit: "path",
      description: "The cluster's certificate authority in PEM, if it is a private authority.",
    },
    indexPrefix: {
      name: "WEIR_OPENSEARCH_INDEX_PREFIX",
      schema: text.refine(
        (prefix) => /^[a-z0-9][a-z0-9_-]{0,63}$/.test(prefix),
        "must be 1 to 64 of the characters a-z 0-9 _ -, and begin with a letter or digit",
      ),
      default: "weir",
      unit: "text",
      description:
        "The prefix of Weir's index names. Installations that share a cluster need different prefixes. It cannot be changed later.",
    },
    shards: {
      name: "WEIR_OPENSEARCH_SHARDS",
      schema: integer(1, 1_024),
      default: "1",
      unit: "shards",
      description:
        "The number of primary shards of a new index. Use the number of data nodes, or a multiple.",
    },
    replicas: {
      name: "WEIR_OPENSEARCH_REPLICAS",
      schema: integer(0, 8),
      default: "1",
      unit: "replicas",
      description:
        "The number of replicas of a new index. With at least one replica, an event counts as stored once two nodes have it. A single node needs 0.",
    },
    indexDays: {
      name: "WEIR_OPENSEARCH_INDEX_DAYS",
      advanced: true,
      schema: integer(1, 366),
      unit: "days",
      description:
        "How many days of events a new index holds. By default, a sixteenth of the retention, from 1 to 30 days. An index of the short retention always holds one day.",
    },
  },
  rules: [
    {
      keys: ["urls", "username", "password", "awsRegion", "ca"],
      check({ urls, username, password, awsRegion: region, ca }, report) {
        if (urls === undefined && (username ?? password ?? region ?? ca) !== undefined)
          report("WEIR_OPENSEARCH_URL", "must be set if a login or certificate authority for OpenSearch is");
        if ((username === undefined) !== (password === undefined))
          report("WEIR_OPENSEARCH_USERNAME", "and WEIR_OPENSEARCH_PASSWORD must be set together");
        if (region !== undefined && username !== undefined)
          report("WEIR_OPENSEARCH_AWS_REGION", "cannot be combined with WEIR_OPENSEARCH_USERNAME");
        if (ca !== undefined && urls?.some((each) => new URL(each).protocol === "http:"))
          report("WEIR_OPENSEARCH_CA_FILE", "needs https:// in WEIR_OPENSEARCH_URL");
      },
    },
  ],
  build: ({ urls, ...rest }): { cluster: OpenSearchConfig | undefined } => ({
    cluster: urls && { urls, ...rest },
  }),
});
