import { weirCommand } from "#runtime/installation.ts";
import { type TopicsConfig } from "#runtime/settings/event-log/topics.ts";

import { TopicMismatchError, TopicsMissingError } from "../../errors.ts";
import { isRefusal, KafkaError } from "../errors.ts";
import { type Topic, type TopicLayout, topicTable } from "../../topics.ts";
import { type KafkaAdmin, type TopicDescription } from "./kafka-admin.ts";
import {
  defaultMinInSync,
  describeDeviation,
  type Deviation,
  durableConfig,
  essentialConfig,
  findDeviations,
  fullConfig,
  MIN_IN_SYNC,
} from "./topic-config.ts";

/** A topic as it exists on the brokers. */
export interface FoundTopic extends Topic {
  /** The actual replication factor. With 1, losing a disk loses the log. */
  readonly replication: number;
  /**
   * The replication factor it would be created with now. The actual one is lower if brokers were unavailable at
   * creation.
   */
  readonly wantedReplication: number;
  /** The actual min.insync.replicas, or undefined if the brokers did not report it. */
  readonly minInSync: number | undefined;
  readonly deviations: readonly Deviation[];
  /** The brokers' reason for not reporting the configs, if they refused. */
  readonly configRefusal: string | undefined;
}

/** A topic after {@link ensureTopics}. Its `deviations` are those that remain. */
export interface EnsuredTopic extends FoundTopic {
  readonly created: boolean;
  readonly corrected: readonly Deviation[];
  /** The brokers' reason for each correction that they refused, by config name. */
  readonly refused: Readonly<Record<string, string>>;
}

/** Describes the topics that exist. Changes nothing. */
export async function findTopics(admin: KafkaAdmin, settings: TopicsConfig): Promise<readonly FoundTopic[]> {
  const topics = topicTable(settings);
  const wantedReplication = await replicationForNewTopics(admin, settings);
  const found = await admin.describeTopics(topics.map(({ name }) => name));
  return topics.flatMap((topic) => {
    const actual = found.get(topic.name);
    if (actual === undefined) return [];
    const { partitions, replication, config, configRefusal } = actual;
    const minInSync = config.has(MIN_IN_SYNC) ? Number(config.get(MIN_IN_SYNC)) : undefined;
    const deviations = findDeviations(topic, wantedMinInSync(actual), config);
    return [{ ...topic, partitions, replication, wantedReplication, minInSync, deviations, configRefusal }];
  });
}

/**
 * Creates missing topics and corrects configs, unless the settings say to verify only, and returns the resulting state.
 * A correction that the brokers refuse is reported, not thrown. No correction deletes records, except for a retention
 * that the operator set. Idempotent, and safe to run from several processes at once.
 *
 * @throws TopicMismatchError listing every wrong partition count and fatal deviation. Changing the count would move
 * keys between partitions and break ordering. No config is changed in that case.
 * @throws KafkaError if the brokers do not respond, a topic is missing and cannot be created, or not all brokers know a
 * new topic yet. The caller should retry.
 */
export async function ensureTopics(
  admin: KafkaAdmin,
  settings: TopicsConfig,
): Promise<readonly EnsuredTopic[]> {
  const topics = topicTable(settings);
  let found = await findTopics(admin, settings);
  const missing = topics.filter(({ name }) => !found.some((each) => each.name === name));
  if (missing.length > 0) {
    await createTopics(admin, missing, settings);
    found = await findTopics(admin, settings);
  }
  const mismatches = topics.flatMap(({ name, partitions }) => {
    const actual = found.find((each) => each.name === name);
    if (actual === undefined) throw notKnownYet(name);
    const fatal = actual.deviations
      .filter(({ severity }) => severity === "fatal")
      .map((deviation) => `${describeDeviation(name, deviation)}. Change it, or use another topic name`);
    if (actual.partitions === partitions) return fatal;
    return [
      `${name} has ${actual.partitions} partitions and ${partitions} are configured. ` +
        "Configure the existing count, or use another topic name",
      ...fatal,
    ];
  });
  if (mismatches.length > 0) {
    throw new TopicMismatchError(`The topics do not match the configuration:\n  ${mismatches.join("\n  ")}`);
  }
  const ensured: EnsuredTopic[] = [];
  for (const topic of found) {
    const created = missing.some(({ name }) => name === topic.name);
    ensured.push({ ...(await correctTopic(admin, topic, settings)), created });
  }
  return ensured;
}

/** Sets one config per request, so that one that the service forbids does not hold back the others. */
async function correctTopic(
  admin: KafkaAdmin,
  topic: FoundTopic,
  { management }: TopicsConfig,
): Promise<Omit<EnsuredTopic, "created">> {
  const corrected: Deviation[] = [];
  const refused: Record<string, string> = {};
  for (const deviation of topic.deviations) {
    if (management === "verify" || !deviation.isCorrectable) continue;
    try {
      await admin.changeTopic(topic.name, { [deviation.config]: deviation.wanted });
      corrected.push(deviation);
    } catch (error) {
      if (!isRefusal(error)) throw error;
      refused[deviation.config] = error.message;
    }
  }
  const raised = corrected.find(({ config }) => config === MIN_IN_SYNC);
  return {
    ...topic,
    minInSync: raised === undefined ? topic.minInSync : Number(raised.wanted),
    deviations: topic.deviations.filter((deviation) => !corrected.includes(deviation)),
    corrected,
    refused,
  };
}

/**
 * Creates those of the topics that do not exist and leaves the others as they are. Returns each one's partition count.
 *
 * @throws KafkaError as {@link ensureTopics} does. The caller should retry.
 */
export async function createMissingTopics(
  admin: KafkaAdmin,
  topics: readonly TopicLayout[],
  settings: TopicsConfig,
): Promise<ReadonlyMap<string, number>> {
  const names = topics.map(({ name }) => name);
  let found = await admin.describeTopics(names);
  const missing = topics.filter(({ name }) => !found.has(name));
  if (missing.length > 0) {
    await createTopics(admin, missing, settings);
    found = await admin.describeTopics(names);
  }
  const unknown = names.find((name) => !found.has(name));
  if (unknown !== undefined) throw notKnownYet(unknown);
  return new Map([...found].map(([name, { partitions }]) => [name, partitions]));
}

function notKnownYet(name: string): KafkaError {
  return new KafkaError(`topic ${name} was created, but not all brokers know it yet`);
}

async function createTopics(
  admin: KafkaAdmin,
  topics: readonly TopicLayout[],
  settings: TopicsConfig,
): Promise<void> {
  if (settings.management === "verify") {
    throw new TopicsMissingError(
      `Topics are missing, or this login may not describe them: ${topics.map(({ name }) => name).join(", ")}. ` +
        "Create them and grant access (see docs/operating/kafka.md), or set WEIR_TOPIC_MANAGEMENT=manage",
    );
  }
  const replication = await replicationForNewTopics(admin, settings);
  for (const topic of topics) await createTopic(admin, topic, replication);
}

/** Managed services forbid some configs, so a refused topic is tried again with fewer. Durability is given up last. */
async function createTopic(admin: KafkaAdmin, topic: TopicLayout, replication: number): Promise<void> {
  const { name, partitions } = topic;
  const create = (config: Readonly<Record<string, string>>): Promise<void> =>
    admin.createTopic({ name, partitions, replication, config });
  const fallBackTo = (config: Readonly<Record<string, string>>) => (error: unknown) => {
    if (!isRefusal(error)) throw error;
    return create(config);
  };
  const minInSync = defaultMinInSync(replication);
  try {
    await create(fullConfig(topic, minInSync))
      .catch(fallBackTo(durableConfig(topic, minInSync)))
      .catch(fallBackTo(essentialConfig(topic)));
  } catch (error) {
    if (!isRefusal(error)) throw error;
    throw new KafkaError(
      `${error.message}. Adjust the WEIR_TOPIC_* settings to what the brokers allow, or have the topic created for Weir (see docs/operating/kafka.md)`,
      { cause: error },
    );
  }
}

/** The replication factor that a topic would be created with now. */
export async function replicationForNewTopics(
  admin: KafkaAdmin,
  { replication }: TopicsConfig,
): Promise<number> {
  return replication ?? Math.min(3, await admin.brokerCount());
}

/**
 * min.insync.replicas is raised to 2 only once two replicas are in sync, because the brokers would otherwise reject
 * every write while replicas are being added. It is never lowered.
 */
function wantedMinInSync({ replication, inSync, config }: TopicDescription): number {
  return Math.max(Number(config.get(MIN_IN_SYNC) ?? 1), inSync >= 2 ? defaultMinInSync(replication) : 1);
}

/** Returns a warning with a remedy if a topic's replication factor or min.insync.replicas is too low. */
export function describeUnderReplication(topics: readonly FoundTopic[]): string | undefined {
  const problems = topics.flatMap(({ name, replication, wantedReplication, minInSync }) => {
    if (replication < wantedReplication) return [`${name} has ${replication} of ${wantedReplication}`];
    return minInSync !== undefined && minInSync < defaultMinInSync(replication)
      ? [`${name} requires only 1 of its ${replication} to be in sync`]
      : [];
  });
  if (problems.length === 0) return undefined;
  return (
    `too few replicas: ${problems.join(", ")}. Acknowledged events may exist on only one broker. Add replicas with ` +
    `kafka-reassign-partitions.sh, then run \`${weirCommand("migrate")}\`. Set WEIR_TOPIC_REPLICATION to make new topics wait for ` +
    "that many brokers"
  );
}

/** Returns one line for each deviation that {@link describeUnderReplication} does not cover, and each unverified topic. */
export function describeConfigs(topics: readonly FoundTopic[]): readonly string[] {
  return topics.flatMap(({ name, deviations, configRefusal }) =>
    configRefusal === undefined
      ? deviations
          .filter(({ config }) => config !== MIN_IN_SYNC)
          .map((deviation) => describeDeviation(name, deviation))
      : [`the settings of ${name} are not verified, because this login lacks DescribeConfigs on it`],
  );
}
