import { TopicMissingError } from "../adapter.ts";
import { compactString, createFlexibleReader } from "./flexible.ts";
import { type Broker, framed } from "./library.ts";

/** Kafka's Metadata, and the first version of it that tells of topic ids (KIP-516). kafkajs speaks up to version 6. */
const METADATA = { apiKey: 3, apiName: "Metadata", apiVersion: 10 } as const;
const UNKNOWN_TOPIC_OR_PARTITION = 3;
const ID_BYTES = 16;
const NO_ID = Buffer.alloc(ID_BYTES);

/**
 * The id that the brokers gave a topic when it was made, as a UUID; undefined where they give none (before Kafka 2.8).
 *
 * @throws TopicMissing where it does not exist.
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
  // Any other is of the topic's partitions; its id is there all the same.
  if (id.equals(NO_ID)) return undefined;
  return id.toString("hex").replace(/^(.{8})(.{4})(.{4})(.{4})(.{12})$/, "$1-$2-$3-$4-$5");
}

/** Metadata request v10 after a request header v2, whose tagged fields come first (Kafka protocol guide). */
function encodeRequest(topic: string): Buffer {
  return Buffer.concat([
    Buffer.from([0]), // the header's tagged fields
    Buffer.from([2]), // one topic: compact arrays have their length and one more
    NO_ID,
    compactString(topic),
    Buffer.from([0]), // the topic's tagged fields
    Buffer.from([0, 0, 0]), // neither make the topic, nor say what is allowed
    Buffer.from([0]), // tagged fields
  ]);
}

/** The one topic of a Metadata response v10, after a response header v1. */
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
  // What comes after the id is not of interest: the first of the topics is the one, and the reading ends there.
  let found: { errorCode: number; id: Buffer } | undefined;
  reader.array(() => {
    if (found !== undefined) throw new Error("Kafka told of more than the one topic that was asked for");
    const errorCode = reader.int16();
    reader.string();
    found = { errorCode, id: reader.bytes(ID_BYTES) };
  });
  if (found === undefined) throw new Error("Kafka did not tell of the topic that was asked for");
  return found;
}
