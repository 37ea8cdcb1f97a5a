import { TopicMissingError } from "../adapter.ts";
import { compactString, createFlexibleReader } from "./flexible.ts";
import { type Broker, framed } from "./library.ts";

/** The first Metadata version that includes topic ids (KIP-516). kafkajs stops at version 6. */
const METADATA = { apiKey: 3, apiName: "Metadata", apiVersion: 10 } as const;
const UNKNOWN_TOPIC_OR_PARTITION = 3;
const ID_BYTES = 16;
const NO_ID = Buffer.alloc(ID_BYTES);

/**
 * Returns the topic's id as a UUID, or undefined if the brokers have no topic ids (before Kafka 2.8).
 *
 * @throws TopicMissingError if the topic does not exist.
 */
export async function fetchTopicId(broker: Broker, topic: string): Promise<string | undefined> {
  if ((broker.versions?.[METADATA.apiKey]?.maxVersion ?? 0) < METADATA.apiVersion) return undefined;
  const { errorCode, id } = await broker.connectionPool.send({
    request: { ...METADATA, encode: () => Promise.resolve(framed(encodeRequest(topic))) },
    response: {
      decode: (payload) => Promise.resolve(decodeResponse(payload)),
      parse: (response) => Promise.resolve(response),
    },
  });
  if (errorCode === UNKNOWN_TOPIC_OR_PARTITION) throw new TopicMissingError(topic);
  // Other errors concern the topic's partitions, and the id is still present.
  if (id.equals(NO_ID)) return undefined;
  return id.toString("hex").replace(/^(.{8})(.{4})(.{4})(.{4})(.{12})$/, "$1-$2-$3-$4-$5");
}

/** Encodes a Metadata v10 request, preceded by the tagged fields of request header v2 (Kafka protocol guide). */
function encodeRequest(topic: string): Buffer {
  return Buffer.concat([
    Buffer.from([0]), // the header's tagged fields
    Buffer.from([2]), // one topic: compact arrays store their length plus one
    NO_ID,
    compactString(topic),
    Buffer.from([0]), // the topic's tagged fields
    Buffer.from([0, 0, 0]), // no auto-creation, no cluster or topic authorized operations
    Buffer.from([0]), // tagged fields
  ]);
}

/** Decodes a single-topic Metadata v10 response (response header v1). */
function decodeResponse(payload: Buffer): { readonly errorCode: number; readonly id: Buffer } {
  const reader = createFlexibleReader(payload);
  reader.skipTags();
  reader.int32(); // throttle time
  reader.array(() => {
    reader.int32(); // node id
    reader.string(); // host
    reader.int32(); // port
    reader.string(); // rack
    reader.skipTags();
  });
  reader.string(); // cluster id
  reader.int32(); // controller
  // Only one topic was requested, so decoding can stop after its id.
  let found: { errorCode: number; id: Buffer } | undefined;
  reader.array(() => {
    if (found !== undefined) throw new Error("Kafka returned metadata for more topics than requested");
    const errorCode = reader.int16();
    reader.string();
    found = { errorCode, id: reader.bytes(ID_BYTES) };
  });
  if (found === undefined) throw new Error("Kafka returned no metadata for the requested topic");
  return found;
}
