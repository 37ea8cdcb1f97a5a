import { type Admin, KafkaError, type TopicDescription } from "../ports.ts";

const MIN_IN_SYNC = "min.insync.replicas";

/** The configurable topic settings. Durations are in milliseconds. */
export interface TopicSettings {
  /** The replication factor for new topics. Undefined means 3, or the broker count if that is lower. */
  readonly replication: number | undefined;
  readonly events: string;
  readonly eventsPartitions: number;
  readonly eventsRetentionMs: number;
  readonly deadLetters: string;
  readonly deadLettersPartitions: number;
  readonly deadLettersRetentionMs: number;
}

/** The definition of one of Weir's topics. */
export interface Topic {
  readonly name: string;
  readonly partitions: number;
  /** What the record key contains. */
  readonly key: "partition key" | "dead letter id";
  /** The CloudEvents content mode of its records. */
  readonly format: "binary" | "structured JSON";
  readonly cleanup: "delete" | "compact,delete";
  readonly retentionMs: number;
  /** The largest record batch that the broker accepts. A single record also counts as a batch. */
  readonly maxMessageBytes: number;
}

/** What is needed to create a topic. */
export type TopicLayout = Omit<Topic, "key" | "format">;

/** A topic as it exists on the brokers. */
export interface FoundTopic extends Topic {
  /** The actual replication factor. With 1, losing a disk loses the log. */
  readonly replication: number;
  /**
   * The replication factor it would be created with now. The actual one is lower if brokers were unavailable at
   * creation.
   */
  readonly wantedReplication: number;
  /** The actual min.insync.replicas. */
  readonly minInSync: number;
  /** The desired min.insync.replicas. */
  readonly wantedMinInSync: number;
  /** The configs that differed from the definition. {@link ensureTopics} corrects them. */
  readonly drifted: readonly string[];
}

/** A topic differs from the configuration in a way that cannot be repaired, so the process must not start. */
export class TopicMismatchError extends KafkaError {}

/** Returns the definitions of all of Weir's topics. */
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
      // A dead letter embeds a whole record from the events topic, and JSON can make that six times larger (header
      // names made of control characters, or many 2-byte headers). A limit that is too low would block the partition
      // forever.
      maxMessageBytes: 16 * 1024 * 1024,
    },
  ];
}

/** Describes the topics that exist. Changes nothing. */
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
 * Creates missing topics, corrects drifted configs and returns the resulting state. Idempotent, and safe to run from
 * several processes at once.
 *
 * @throws TopicMismatchError listing every topic with the wrong partition count. Changing the count would move keys
 * between partitions and break ordering. No config is changed in that case.
 * @throws KafkaError if the brokers do not respond, reject a request or do not all know a new topic yet. The caller
 * should retry.
 */
export async function ensureTopics(
  admin: Admin,
  settings: TopicSettings,
): Promise<readonly (FoundTopic & { readonly created: boolean })[]> {
  const topics = topicTable(settings);
  let found = await findTopics(admin, settings);
  const missing = topics.filter(({ name }) => !found.some((each) => each.name === name));
  if (missing.length > 0) {
    await createTopics(admin, missing, settings);
    found = await findTopics(admin, settings);
  }
  const mismatches: string[] = [];
  for (const { name, partitions } of topics) {
    const actual = found.find((each) => each.name === name);
    if (actual === undefined)
      throw new KafkaError(`topic ${name} was created, but not all brokers know it yet`);
    if (actual.partitions !== partitions) {
      mismatches.push(
        `${name} has ${actual.partitions} partitions and ${partitions} are configured. ` +
          "Configure the existing count, or use another topic name",
      );
    }
  }
  if (mismatches.length > 0) {
    throw new TopicMismatchError(`The topics do not match the configuration:\n  ${mismatches.join("\n  ")}`);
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

/**
 * Creates those of the topics that do not exist and leaves the others as they are. Returns each one's partition count.
 *
 * @throws KafkaError as {@link ensureTopics} does. The caller should retry.
 */
export async function createMissingTopics(
  admin: Admin,
  topics: readonly TopicLayout[],
  settings: TopicSettings,
): Promise<ReadonlyMap<string, number>> {
  const names = topics.map(({ name }) => name);
  const existing = await admin.describeTopics(names);
  const missing = topics.filter(({ name }) => !existing.has(name));
  await createTopics(admin, missing, settings);
  const found = missing.length === 0 ? existing : await admin.describeTopics(names);
  const unknown = names.find((name) => !found.has(name));
  if (unknown !== undefined)
    throw new KafkaError(`topic ${unknown} was created, but not all brokers know it yet`);
  return new Map([...found].map(([name, { partitions }]) => [name, partitions]));
}

async function createTopics(
  admin: Admin,
  topics: readonly TopicLayout[],
  settings: TopicSettings,
): Promise<void> {
  const replication = await replicationForNewTopics(admin, settings);
  for (const topic of topics) {
    const { name, partitions } = topic;
    const config = topicConfig(topic, defaultMinInSync(replication));
    await admin.createTopic({ name, partitions, replication, config });
  }
}

async function replicationForNewTopics(admin: Admin, { replication }: TopicSettings): Promise<number> {
  return replication ?? Math.min(3, await admin.brokerCount());
}

/**
 * Returns the desired min.insync.replicas. It is raised to 2 only once two replicas are in sync, because the brokers
 * would otherwise reject every write while replicas are being added. A higher value set by an operator is kept.
 */
function minInSyncOf({ replication, inSync, config }: TopicDescription): number {
  const configured = Math.min(Number(config.get(MIN_IN_SYNC)), replication);
  return Math.max(configured, inSync >= 2 ? defaultMinInSync(replication) : 1);
}

function defaultMinInSync(replication: number): number {
  return replication >= 3 ? 2 : 1;
}

/** Returns a warning with a remedy if a topic's replication factor or min.insync.replicas is too low. */
export function describeUnderReplication(topics: readonly FoundTopic[]): string | undefined {
  const problems = topics.flatMap(({ name, replication, wantedReplication, minInSync }) => {
    if (replication < wantedReplication) return [`${name} has ${replication} of ${wantedReplication}`];
    return minInSync < defaultMinInSync(replication)
      ? [`${name} requires only 1 of its ${replication} to be in sync`]
      : [];
  });
  if (problems.length === 0) return undefined;
  return (
    `too few replicas: ${problems.join(", ")}. Acknowledged events may exist on only one broker. Add replicas with ` +
    "kafka-reassign-partitions.sh, then run `npm run migrate`. Set WEIR_TOPIC_REPLICATION to make new topics wait for " +
    "that many brokers"
  );
}

function topicConfig(topic: TopicLayout, minInSync: number): Readonly<Record<string, string>> {
  return {
    "cleanup.policy": topic.cleanup,
    "retention.ms": String(topic.retentionMs),
    "max.message.bytes": String(topic.maxMessageBytes),
    // The timestamp is the accept time, which must survive a replay, so the append time will not do.
    "message.timestamp.type": "CreateTime",
    // The broker decompresses batches, so a fetch's byte limit also limits the consumer's memory.
    "compression.type": "uncompressed",
    [MIN_IN_SYNC]: String(minInSync),
    "unclean.leader.election.enable": "false",
  };
}
