import { Admin, ResponseError } from "@platformatic/kafka";
import type { createTopicsV7, metadataV12 } from "@platformatic/kafka/apis";

import { MEMBERSHIP } from "../adapter.ts";
import { type NewTopic } from "../admin/kafka-admin.ts";
import { type ConnectionOptions } from "../connection.ts";
import { clientOptions, ownSockets, shuffled } from "./client.ts";
import { isProtocolError } from "./errors.ts";
import { connectToAny } from "./hedging.ts";
import { getApi } from "./library.ts";

/** The ACL operations that Weir uses, with their codes in the Kafka protocol. */
const OPERATIONS = { Read: 3, Write: 4, Describe: 8, DescribeConfigs: 10, AlterConfigs: 11 } as const;

/** An ACL operation. */
export type Right = keyof typeof OPERATIONS;

/** The brokers' value for rights that they do not report. */
const NOT_REPORTED = -(2 ** 31);
const UNKNOWN_TOPIC_OR_PARTITION = 3;
const TOPIC_AUTHORIZATION_FAILED = 29;

/** Read-only questions for a diagnosis. They have no overall deadline, so abandon them by disposing. */
export interface Inspector extends Disposable {
  readonly client: Admin;
  /** The newest version of each protocol API, by name. */
  apiVersions(): Promise<ReadonlyMap<string, number>>;
  /** This login's rights on a topic, or undefined if the brokers do not report them. */
  topicRights(topic: string): Promise<readonly Right[] | "missing" | undefined>;
  /** This login's rights on a consumer group, which need not exist, or undefined if the brokers do not report them. */
  groupRights(group: string): Promise<readonly Right[] | undefined>;
  /** Rejects if the brokers would not create this topic. Creates nothing. */
  validateTopic(topic: NewTopic): Promise<void>;
}

/** Opens an inspector. It always uses this library, because kafkajs cannot ask for rights. */
export function openInspector(connection: ConnectionOptions): Inspector {
  const admin = new Admin(clientOptions(connection, MEMBERSHIP.retries));
  const sockets = ownSockets(admin);
  const anyBroker = async () => {
    const { brokers } = await admin.metadata({ topics: [] });
    return connectToAny(admin.connections, shuffled(brokers.values()));
  };
  return {
    client: admin,
    apiVersions: async () =>
      new Map((await admin.listApis()).map(({ name, maxVersion }) => [name, maxVersion])),
    async topicRights(topic) {
      const metadata = await getApi<typeof metadataV12.api>(admin, "Metadata");
      const { topics } = await metadata
        .async(await anyBroker(), [topic], false, true)
        .catch((error: unknown) => {
          if (error instanceof ResponseError)
            return (error as ResponseError & { response: metadataV12.MetadataResponse }).response;
          throw error;
        });
      const [found] = topics;
      if (found?.errorCode === UNKNOWN_TOPIC_OR_PARTITION) return "missing";
      return found?.errorCode === TOPIC_AUTHORIZATION_FAILED
        ? []
        : rightsOf(found?.topicAuthorizedOperations);
    },
    async groupRights(group) {
      try {
        const groups = await admin.describeGroups({ groups: [group], includeAuthorizedOperations: true });
        return rightsOf(groups.get(group)?.authorizedOperations);
      } catch (error) {
        if (isProtocolError(error, "GROUP_AUTHORIZATION_FAILED")) return [];
        throw error;
      }
    },
    async validateTopic({ name, partitions: numPartitions, replication: replicationFactor, config }) {
      const createTopics = await getApi<typeof createTopicsV7.api>(admin, "CreateTopics");
      const configs = Object.entries(config).map(([key, value]) => ({ name: key, value }));
      const topic = { name, numPartitions, replicationFactor, assignments: [], configs };
      const { brokers, controllerId } = await admin.metadata({ topics: [] });
      const controller = await admin.connections.get(brokers.get(controllerId)!);
      const validateOnly = true;
      await createTopics.async(controller, [topic], connection.requestTimeoutMs, validateOnly);
    },
    [Symbol.dispose]() {
      sockets.destroy();
      admin.close().catch(() => {});
    },
  };
}

function rightsOf(bits: number | undefined): readonly Right[] | undefined {
  if (bits === undefined || bits === NOT_REPORTED) return undefined;
  return (Object.keys(OPERATIONS) as Right[]).filter((right) => (bits & (1 << OPERATIONS[right])) !== 0);
}
