import { type Admin, KafkaError, type TopicDescription } from "../ports.ts";

const MIN_IN_SYNC = "min.insync.replicas";

/** What is configurable of the topics. Durations are milliseconds. */
export interface TopicSettings {
  /** The copies of a topic that is made; undefined: three, or as many as there are brokers. */
  readonly replication: number | undefined;
  readonly events: string;
  readonly eventsPartitions: number;
  readonly eventsRetentionMs: number;
  readonly deadLetters: string;
  readonly deadLettersPartitions: number;
  readonly deadLettersRetentionMs: number;
}

/** One topic of Weir's. */
export interface Topic {
  readonly name: string;
  readonly partitions: number;
  /** What a record's key is. */
  readonly key: "partition key" | "dead letter id";
  /** The CloudEvents content mode of its records. */
  readonly format: "binary" | "structured JSON";
  readonly cleanup: "delete" | "compact,delete";
  readonly retentionMs: number;
  /** The largest record batch that the broker takes. A record of its own is a batch, too. */
  readonly maxMessageBytes: number;
}

/** A topic as it was found or made. */
export interface FoundTopic extends Topic {
  /** The copies that it has: 1 means that a lost disk is a lost log. */
  readonly replication: number;
  /** The copies that it would be made with now. It has fewer where brokers were away or still starting when it was made. */
  readonly wantedReplication: number;
  /** How many of the copies have a record before it is acknowledged, at least. */
  readonly minInSync: number;
  /** How many should. */
  readonly wantedMinInSync: number;
  /** The settings that differ from the table; {@link ensureTopics} has put them right. */
  readonly drifted: readonly string[];
}

/** A topic differs from the configuration in what cannot be repaired: the process must not start. */
export class TopicMismatchError extends KafkaError {}

/** Every topic there is (design § 3). */
export function topicTable(settings: TopicSettings): readonly [events: Topic, deadLetters: Topic] {
  return [
    {
      name: settings.events,
      partitions: settings.eventsPartitions,
      key: "partition key",
      format: "binary",
      cleanup: "delete",
      retentionMs: settings.eventsRetentionMs,
      maxMessageBytes: 2 * 1024 * 1024,
    },
    {
      name: settings.deadLetters,
      partitions: settings.deadLettersPartitions,
      key: "dead letter id",
      format: "structured JSON",
      cleanup: "compact,delete",
      retentionMs: settings.deadLettersRetentionMs,
      // A dead letter holds a record of the events topic whole. As JSON that grows, sixfold at the worst: a header's name
      // of control characters, or headers of two bytes each. Too small a limit would stop the partition for good.
      maxMessageBytes: 16 * 1024 * 1024,
    },
  ];
}

/** The topics that are there, as they are. Changes nothing. */
export async function findTopics(admin: Admin, settings: TopicSettings): Promise<readonly FoundTopic[]> {
  const topics = topicTable(settings);
  const wantedReplication = await replicationForNewTopics(admin, settings);
  const found = await admin.describeTopics(topics.map(({ name }) => name));
  return topics.flatMap((topic) => {
    const actual = found.get(topic.name);
    if (actual === undefined) return [];
    const { partitions, replication, config } = actual;
    const wantedMinInSync = minInSyncOf(actual);
    const wanted = Object.entries(topicConfig(topic, wantedMinInSync));
    return [
      {
        ...topic,
        partitions,
        replication,
        wantedReplication,
        minInSync: Number(config.get(MIN_IN_SYNC)),
        wantedMinInSync,
        drifted: wanted.flatMap(([name, value]) => (config.get(name) === value ? [] : [name])),
      },
    ];
  });
}

/**
 * Makes the topics that are missing, puts right what has drifted in the settings of those that exist, and answers what
 * there is now. Safe to run from several processes at once, and again.
 *
 * @throws TopicMismatchError that names every mismatch which cannot be repaired: a partition count that differs (keys
 *   would move to other partitions, and order would be lost). No setting is changed then.
 * @throws KafkaError where the brokers do not answer, or refuse, or one has not heard of a new topic yet: to try again is for the caller.
 */
export async function ensureTopics(
  admin: Admin,
  settings: TopicSettings,
): Promise<readonly (FoundTopic & { readonly created: boolean })[]> {
  const topics = topicTable(settings);
  let found = await findTopics(admin, settings);
  const missing = topics.filter(({ name }) => !found.some((each) => each.name === name));
  if (missing.length > 0) {
    const replication = await replicationForNewTopics(admin, settings);
    for (const topic of missing) {
      const { name, partitions } = topic;
      const config = topicConfig(topic, defaultMinInSync(replication));
      await admin.createTopic({ name, partitions, replication, config });
    }
    found = await findTopics(admin, settings);
  }
  const mismatches: string[] = [];
  for (const { name, partitions } of topics) {
    const actual = found.find((each) => each.name === name);
    if (actual === undefined)
      throw new KafkaError(`topic ${name} was made, and the brokers do not all know it yet`);
    if (actual.partitions !== partitions) {
      mismatches.push(
        `${name} has ${actual.partitions} partitions and ${partitions} are configured: ` +
          "configure what it has, or name another topic",
      );
    }
  }
  if (mismatches.length > 0) {
    throw new TopicMismatchError(`The topics do not fit the configuration:\n  ${mismatches.join("\n  ")}`);
  }
  for (const topic of found) {
    const { name, wantedMinInSync, drifted } = topic;
    if (drifted.length > 0) await admin.changeTopic(name, topicConfig(topic, wantedMinInSync));
  }
  return found.map((topic) => ({
    ...topic,
    minInSync: topic.wantedMinInSync,
    created: missing.some(({ name }) => name === topic.name),
  }));
}

async function replicationForNewTopics(admin: Admin, { replication }: TopicSettings): Promise<number> {
  return replication ?? Math.min(3, await admin.brokerCount());
}

/**
 * How many copies are to have a record before it is acknowledged. Two, once two have all of the log: while copies are being added, the brokers
 * would refuse every record. What an operator demands beyond that stays.
 */
function minInSyncOf({ replication, inSync, config }: TopicDescription): number {
  const configured = Math.min(Number(config.get(MIN_IN_SYNC)), replication);
  return Math.max(configured, inSync >= 2 ? defaultMinInSync(replication) : 1);
}

function defaultMinInSync(replication: number): number {
  return replication >= 3 ? 2 : 1;
}

/** Which topics have fewer copies than they would be made with now, or do not wait for them, and what to do; undefined where none has. */
export function describeUnderReplication(topics: readonly FoundTopic[]): string | undefined {
  const problems = topics.flatMap(({ name, replication, wantedReplication, minInSync }) => {
    if (replication < wantedReplication) return [`${name} has ${replication} of ${wantedReplication}`];
    return minInSync < defaultMinInSync(replication) ? [`${name} waits for one of its ${replication}`] : [];
  });
  if (problems.length === 0) return undefined;
  return (
    `too few copies: ${problems.join(", ")}. What is acknowledged may be on one broker alone. Add copies with Kafka's ` +
    "kafka-reassign-partitions.sh, then run `npm run migrate`. Where WEIR_TOPIC_REPLICATION is set, new topics wait for " +
    "so many brokers"
  );
}

/** A topic's settings at the broker. */
function topicConfig(topic: Topic, minInSync: number): Readonly<Record<string, string>> {
  return {
    "cleanup.policy": topic.cleanup,
    "retention.ms": String(topic.retentionMs),
    "max.message.bytes": String(topic.maxMessageBytes),
    // The accept time, which must survive a replay, and not the time of the append.
    "message.timestamp.type": "CreateTime",
    // The broker unpacks what producers compress, so that a fetch holds no more than its bytes, whatever is in them.
    "compression.type": "uncompressed",
    [MIN_IN_SYNC]: String(minInSync),
    "unclean.leader.election.enable": "false",
  };
}
