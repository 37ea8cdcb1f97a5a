import { compactString, createFlexibleReader, unsignedVarint } from "./flexible.ts";
import { type Cluster, framed } from "./library.ts";

const INCREMENTAL_ALTER_CONFIGS = { apiKey: 44, apiName: "IncrementalAlterConfigs", apiVersion: 1 } as const;
const TOPIC = 2;
const SET = 0;

/**
 * Sets some configs of a topic. kafkajs only has AlterConfigs, which resets every config that the request omits, such as
 * a retention that the operator has just raised.
 */
export async function alterTopicConfig(
  cluster: Cluster,
  topic: string,
  config: Readonly<Record<string, string>>,
): Promise<void> {
  await cluster.refreshMetadata();
  const controller = await cluster.findControllerBroker();
  const [result] = await controller.connectionPool.send({
    request: {
      ...INCREMENTAL_ALTER_CONFIGS,
      encode: () => Promise.resolve(framed(encodeRequest(topic, config))),
    },
    response: {
      decode: (payload) => Promise.resolve(decodeResponse(payload)),
      parse: (results) => Promise.resolve(results),
    },
  });
  if (result === undefined) throw new Error("Kafka returned no result for the topic");
  const { code, reason } = result;
  if (code !== 0)
    throw Object.assign(new Error(`Kafka error code ${code}`), { code, serverErrorMessage: reason });
}

/** Encodes the request, preceded by the tagged fields of request header v2 (Kafka protocol guide). */
function encodeRequest(topic: string, config: Readonly<Record<string, string>>): Buffer {
  const entries = Object.entries(config);
  return Buffer.concat([
    Buffer.from([0]), // the header's tagged fields
    Buffer.from([2, TOPIC]), // one resource
    compactString(topic),
    unsignedVarint(entries.length + 1),
    ...entries.flatMap(([name, value]) => [
      compactString(name),
      Buffer.from([SET]),
      compactString(value),
      Buffer.from([0]), // the config's tagged fields
    ]),
    Buffer.from([0]), // the resource's tagged fields
    Buffer.from([0]), // validate_only
    Buffer.from([0]), // tagged fields
  ]);
}

function decodeResponse(payload: Buffer): readonly { readonly code: number; readonly reason: string }[] {
  const reader = createFlexibleReader(payload);
  reader.skipTags();
  reader.int32(); // throttle time
  return reader.array(() => {
    const result = { code: reader.int16(), reason: reader.string() };
    reader.bytes(1); // resource type
    reader.string(); // resource name
    reader.skipTags();
    return result;
  });
}
