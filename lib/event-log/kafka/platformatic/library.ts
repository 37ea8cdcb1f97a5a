import {
  type API,
  type Base,
  clientSoftwareVersion,
  type ClusterMetadata,
  type ClusterTopicMetadata,
  kGetApi,
} from "@platformatic/kafka";

import { TopicMissingError } from "../adapter.ts";
import { unknownTopic } from "./errors.ts";

const VERSION = "2.20.0";

if (clientSoftwareVersion !== VERSION) {
  throw new Error(
    `lib/event-log/kafka/platformatic requires @platformatic/kafka ${VERSION} but found ${clientSoftwareVersion}. ` +
      "Check the library features that it uses and avoids against that version.",
  );
}

/** Returns the newest version of a protocol API that both the brokers and the library support. */
export function getApi<A extends API<never, unknown>>(client: Base, name: string): Promise<A> {
  return new Promise((resolve, reject) => {
    client[kGetApi](name, (error, found) => {
      if (error) reject(error);
      else resolve(found as unknown as A);
    });
  });
}

/** Each retry asks another broker first, which may already know a new topic or leader. */
export const METADATA_RETRIES = 2;

/** The placeholder topic id from brokers older than Kafka 2.8. */
const NO_ID = "00000000-0000-0000-0000-000000000000";

/** Returns the topic's id, or undefined if the brokers have no topic ids. */
export function topicIdOf({ id }: Pick<ClusterTopicMetadata, "id">): string | undefined {
  return id === NO_ID ? undefined : id;
}

/** Topic metadata together with its cluster metadata. */
export interface Described {
  readonly cluster: ClusterMetadata;
  readonly topic: ClusterTopicMetadata;
}

/**
 * Returns a topic's metadata, which may be a few seconds old unless `forceRefresh` is set.
 *
 * @throws TopicMissingError if the topic does not exist.
 */
export async function describeTopic(client: Base, name: string, forceRefresh: boolean): Promise<Described> {
  try {
    const cluster = await client.metadata({
      topics: [name],
      forceUpdate: forceRefresh,
      retries: METADATA_RETRIES,
    });
    const topic = cluster.topics.get(name);
    if (topic !== undefined) return { cluster, topic };
  } catch (error) {
    if (unknownTopic(error) === undefined) throw error;
  }
  throw new TopicMissingError(name);
}
