import { duration, integer, oneOf, size } from "../schemas.ts";
import { type ConfigOf, defineGroup } from "../setting.ts";

/** The producer's limits. Times are in milliseconds and sizes in bytes. */
export const PRODUCER = defineGroup({
  title: "Publishing",
  settings: {
    queueRecords: {
      name: "WEIR_PRODUCER_QUEUE",
      advanced: true,
      schema: integer(1, 1_000_000),
      default: "8192",
      unit: "records",
      description:
        "How many records may be queued or in flight. Further records are rejected with UNAVAILABLE, which applies backpressure to publishers.",
    },
    queueBytes: {
      name: "WEIR_PRODUCER_QUEUE_SIZE",
      advanced: true,
      schema: size("2MiB", "16GiB"),
      default: "64MiB",
      unit: "size",
      description: "The maximum total size of the records that are queued or in flight.",
    },
    publishTimeoutMs: {
      name: "WEIR_PUBLISH_TIMEOUT",
      advanced: true,
      schema: duration("100ms", "5m"),
      default: "10s",
      unit: "duration",
      description: "How long a record may take from being queued to being acknowledged.",
    },
    compression: {
      name: "WEIR_PRODUCER_COMPRESSION",
      advanced: true,
      schema: oneOf("none", "gzip", "zstd"),
      default: "none",
      unit: "word",
      description:
        "How records are compressed on the way to Kafka's brokers, which decompress them: none, gzip or zstd. Compression costs CPU on both sides, so use it only if the network is the bottleneck.",
    },
  },
});

/** The values of {@link PRODUCER}. */
export type ProducerConfig = ConfigOf<typeof PRODUCER>;
