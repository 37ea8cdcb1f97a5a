import { type GroupMember } from "../../log.ts";
import { protocolError } from "./errors.ts";
import { compactString, createFlexibleReader } from "./flexible.ts";
import { type Broker, type Cluster, framed } from "./library.ts";
import { type RetryPolicy, withRetries } from "./retry.ts";

/** The API that describes groups using the KIP-848 consumer protocol. kafkajs does not support it. */
const CONSUMER_GROUP_DESCRIBE = { apiKey: 69, apiName: "ConsumerGroupDescribe", apiVersion: 0 } as const;
const GROUP_ID_NOT_FOUND = 69;
/** The answer of a broker that advertises the API but has the KIP-848 protocol turned off, as Kafka 3.9 does by default. */
const UNSUPPORTED_VERSION = 35;
const UUID_BYTES = 16;
/** The generation id for a commit by a non-member. */
const NO_GENERATION = -1;
/** Errors that clear once the coordinator is found and has loaded its state (Kafka protocol guide, Error codes). */
const RETRY_POLICY: RetryPolicy = {
  errors: new Set(["GROUP_LOAD_IN_PROGRESS", "GROUP_COORDINATOR_NOT_AVAILABLE", "NOT_COORDINATOR_FOR_GROUP"]),
  initialMs: 100,
  maxMs: 1_000,
};

/** Implements `Admin.groupMembers`. */
export function groupMembers(cluster: Cluster, group: string): Promise<readonly GroupMember[]> {
  return withCoordinator(cluster, group, async (coordinator) => {
    const { groups } = await coordinator.describeGroups({ groupIds: [group] });
    const members = groups.flatMap((described) => described.members);
    // DescribeGroups reports a KIP-848 group as having no members.
    if (members.length === 0) return consumerProtocolMembers(coordinator, group);
    return members.map(({ memberId: id, clientId, clientHost: host }) => ({ id, clientId, host }));
  });
}

/** Implements `AdminSession.commitOffsets`. */
export async function commitOffsets(
  cluster: Cluster,
  groupId: string,
  topic: string,
  offsets: ReadonlyMap<number, bigint>,
): Promise<boolean> {
  const partitions = Array.from(offsets, ([partition, offset]) => ({ partition, offset: String(offset) }));
  try {
    await withCoordinator(cluster, groupId, (coordinator) =>
      coordinator.offsetCommit({
        groupId,
        groupGenerationId: NO_GENERATION,
        memberId: "",
        topics: [{ topic, partitions }],
      }),
    );
    return true;
  } catch (error) {
    if (protocolError(error) === "UNKNOWN_MEMBER_ID") return false;
    throw error;
  }
}

function withCoordinator<T>(
  cluster: Cluster,
  groupId: string,
  request: (coordinator: Broker) => Promise<T>,
): Promise<T> {
  return withRetries(cluster, RETRY_POLICY, async () =>
    request(await cluster.findGroupCoordinator({ groupId })),
  );
}

async function consumerProtocolMembers(broker: Broker, group: string): Promise<readonly GroupMember[]> {
  if (broker.versions?.[CONSUMER_GROUP_DESCRIBE.apiKey] === undefined) return [];
  return broker.connectionPool.send({
    request: { ...CONSUMER_GROUP_DESCRIBE, encode: () => Promise.resolve(framed(encodeRequest(group))) },
    response: {
      decode: (payload) => Promise.resolve(decodeResponse(payload)),
      parse: (members) => Promise.resolve(members),
    },
  });
}

/**
 * Encodes a ConsumerGroupDescribe v0 request, preceded by the tagged fields of request header v2 (Kafka protocol
 * guide).
 */
function encodeRequest(group: string): Buffer {
  return Buffer.concat([
    Buffer.from([0]), // the header's tagged fields
    Buffer.from([2]), // one group
    compactString(group),
    Buffer.from([0]), // include_authorized_operations
    Buffer.from([0]), // tagged fields
  ]);
}

/** Decodes the members from a single-group ConsumerGroupDescribe v0 response (response header v1). */
function decodeResponse(payload: Buffer): readonly GroupMember[] {
  const reader = createFlexibleReader(payload);
  const { int32, string, array, skipTags } = reader;
  const skipAssignment = (): void => {
    array(() => {
      reader.bytes(UUID_BYTES); // topic
      string();
      array(int32); // partitions
      skipTags();
    });
    skipTags();
  };
  skipTags();
  int32(); // throttle time
  return array(() => {
    const errorCode = reader.int16();
    const message = string();
    if (![0, GROUP_ID_NOT_FOUND, UNSUPPORTED_VERSION].includes(errorCode))
      throw new Error(`Kafka could not describe the group (error ${errorCode}): ${message}`);
    string(); // group
    string(); // state
    int32(); // epoch
    int32(); // assignment epoch
    string(); // assignor
    const members = array(() => {
      const id = string();
      string(); // instance
      string(); // rack
      int32(); // epoch
      const clientId = string();
      const host = string();
      array(string); // topics
      string(); // topic regex
      skipAssignment();
      skipAssignment(); // target assignment
      skipTags();
      return { id, clientId, host };
    });
    int32(); // authorized operations
    skipTags();
    return members;
  }).flat();
}
