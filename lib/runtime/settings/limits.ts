import { duration, flag, integer, size } from "./schemas.ts";
import { defineGroup } from "./setting.ts";

/** The limits on one event and on a batch of events. */
export const LIMITS = defineGroup({
  title: "Event and batch limits",
  settings: {
    eventBytes: {
      name: "WEIR_MAX_EVENT_SIZE",
      // The events topic accepts messages of up to 2 MiB.
      schema: size("1KiB", "1536KiB"),
      default: "1MiB",
      unit: "size",
      description: "The maximum size of an event, encoded as a protobuf CloudEvent.",
    },
    sourceBytes: {
      name: "WEIR_MAX_SOURCE_SIZE",
      advanced: true,
      schema: size("1B", "1024B"),
      default: "1024B",
      unit: "size",
      description: "The maximum size of the source attribute, in UTF-8.",
    },
    subjectBytes: {
      name: "WEIR_MAX_SUBJECT_SIZE",
      advanced: true,
      schema: size("1B", "1024B"),
      default: "1024B",
      unit: "size",
      description: "The maximum size of the subject attribute, in UTF-8.",
    },
    idBytes: {
      name: "WEIR_MAX_ID_SIZE",
      advanced: true,
      schema: size("1B", "512B"),
      default: "512B",
      unit: "size",
      description: "The maximum size of the id attribute, in UTF-8.",
    },
    typeBytes: {
      name: "WEIR_MAX_TYPE_SIZE",
      advanced: true,
      schema: size("1B", "256B"),
      default: "256B",
      unit: "size",
      description: "The maximum size of the type attribute, in UTF-8.",
    },
    attributeNameBytes: {
      name: "WEIR_MAX_ATTRIBUTE_NAME_SIZE",
      advanced: true,
      schema: size("1B", "256B"),
      default: "40B",
      unit: "size",
      description: "The maximum size of an extension attribute's name.",
    },
    attributeValueBytes: {
      name: "WEIR_MAX_ATTRIBUTE_SIZE",
      advanced: true,
      schema: size("1B", "64KiB"),
      default: "4KiB",
      unit: "size",
      description: "The maximum size of any other attribute's value, in UTF-8.",
    },
    extensions: {
      name: "WEIR_MAX_EXTENSIONS",
      advanced: true,
      schema: integer(0, 256),
      default: "64",
      unit: "attributes",
      description: "How many extension attributes an event may have.",
    },
    timeRequired: {
      name: "WEIR_TIME_REQUIRED",
      schema: flag,
      default: "true",
      unit: "true or false",
      description:
        "Whether ingest rejects an event without a time. If false, such an event stays without a time, sorts by its receive time, and is identified by its source and id alone. Events from webhook sources never have a time, whatever this says.",
    },
    timeAheadMs: {
      name: "WEIR_TIME_AHEAD",
      schema: duration("0s", "90d"),
      default: "24h",
      unit: "duration",
      description: "How far ahead of the server's clock an event's time may be.",
    },
    timeBehindMs: {
      name: "WEIR_TIME_BEHIND",
      schema: duration("1s", "36500d"),
      default: "90d",
      unit: "duration",
      description:
        "How far behind the server's clock an event's time may be. Raise it to import history. Set it for the workers too, because they create table partitions for the months that it covers.",
    },
    batchEvents: {
      name: "WEIR_MAX_BATCH_EVENTS",
      advanced: true,
      schema: integer(1, 1_000),
      default: "256",
      unit: "events",
      description: "How many events a batch may have.",
    },
    batchBytes: {
      name: "WEIR_MAX_BATCH_SIZE",
      schema: size("1KiB", "128MiB"),
      default: "8MiB",
      unit: "size",
      description:
        "The maximum size of a batch: its protobuf-encoded events for RPC, or the decompressed body for HTTP. Keep WEIR_READ_LIMIT above it.",
    },
  },
});
