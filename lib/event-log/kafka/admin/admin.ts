import { withPublicText } from "#core/public-text.ts";

import { type Adapter, type AdminSession, type AdminSessionOptions, TopicMissingError } from "../adapter.ts";
import { errorText, publicErrorText, RequestRefusedError, ThrottledError } from "../../errors.ts";
import { isDenial, KafkaError } from "../errors.ts";
import { type Fetched } from "../../consumer/partition-reader.ts";
import { type ReceivedRecord, type TopicPartition } from "../../log.ts";
import { within } from "../../waiting.ts";
import { confirmLeader } from "./confirm-leader.ts";
import { type KafkaAdmin } from "./kafka-admin.ts";
import { defaultMinInSync, MIN_IN_SYNC, retentionOf } from "./topic-config.ts";

interface OpenSession {
  readonly session: AdminSession;
  inFlight: number;
}

const PROBE_MS = 2_000;
/** The fetch size when searching for a key. */
const SEARCH_BYTES = 1_048_576;

/** Creates an admin client. It connects on the first request and reconnects after a failed one. */
export function createAdmin(
  adapter: Pick<Adapter, "openAdminSession">,
  { connection, log: parent }: AdminSessionOptions,
): KafkaAdmin {
  const log = parent.scope("kafka.admin");
  const witnessWaitMs = connection.requestTimeoutMs / 4;
  let open: OpenSession | undefined;
  /** Rejects each call of `readFrom` that is in flight. */
  const reading = new Set<(error: ThrottledError) => void>();

  /**
   * Retries once if a reused connection turns out to be closed, since it may have been dead long before this request.
   */
  async function request<T>(
    what: string,
    operation: (session: AdminSession) => Promise<T>,
    limitMs: number = connection.requestTimeoutMs,
  ): Promise<T> {
    const deadline = performance.now() + limitMs;
    const reused = open?.session;
    try {
      return await requestOnce(what, operation, limitMs);
    } catch (error) {
      const remainingMs = deadline - performance.now();
      if (remainingMs > 0 && reused?.isConnectionError(error))
        return requestOnce(what, operation, remainingMs);
      throw error;
    }
  }

  async function requestOnce<T>(
    what: string,
    operation: (session: AdminSession) => Promise<T>,
    limitMs: number,
  ): Promise<T> {
    open ??= { session: adapter.openAdminSession({ connection, log }), inFlight: 0 };
    const current = open;
    current.inFlight += 1;
    try {
      return await within(limitMs, what, operation(current.session));
    } catch (error) {
      // The session's cached metadata may be the cause, and a new session is cheap.
      if (open === current) open = undefined;
      const brokers = connection.brokers.join(", ");
      const failed = `${what} failed at Kafka ${brokers}`;
      const Failure = isDenial(error) ? RequestRefusedError : KafkaError;
      throw withPublicText(
        new Failure(`${failed}: ${errorText(error)}`, { cause: error }),
        `${failed}: ${publicErrorText(error)}`,
      );
    } finally {
      current.inFlight -= 1;
      if (open !== current && current.inFlight === 0) current.session.destroy();
    }
  }

  /** A broker ignores a throttled connection for a while, so the other reads on it would time out without a reason. */
  async function failTogetherIfThrottled<T>(read: Promise<T>): Promise<T> {
    const { promise: throttled, reject } = Promise.withResolvers<never>();
    reading.add(reject);
    try {
      return await Promise.race([read, throttled]);
    } catch (error) {
      if (error instanceof ThrottledError) for (const fail of reading) fail(error);
      throw error;
    } finally {
      reading.delete(reject);
    }
  }

  return {
    logRanges: (topic) =>
      request(`Listing the offsets of topic ${topic}`, (session) => session.logRanges(topic)),
    confirmEnd: (partition, epoch) =>
      request(`Confirming the end of ${formatPartition(partition)}`, async (session) =>
        session.endAt(partition, await confirmLeader(session, partition, witnessWaitMs), epoch),
      ),
    committedOffsets: (group, topic) =>
      request(`Fetching the offsets of group ${group}`, (session) => session.committedOffsets(group, topic)),
    groupMembers: (group) =>
      request(`Listing the members of group ${group}`, (session) => session.groupMembers(group)),
    moveOffsets: (group, topic, offsets) =>
      request(`Moving the offsets of group ${group}`, (session) =>
        moveOffsets(session, group, topic, offsets),
      ),
    offsetAt: (partition, timestamp) =>
      request(`Looking up an offset of ${formatPartition(partition)} by timestamp`, (session) =>
        session.offsetAt(partition, timestamp),
      ),
    hasTopic: (name) => request(`Looking for topic ${name}`, (session) => hasTopic(session, name)),
    partitionCount: (name) =>
      request(`Counting the partitions of topic ${name}`, async (session) => {
        const [topic] = await session.describeReplicas([name]);
        return topic!.partitions.length;
      }),
    describeTopics: (names) => request("Describing topics", (session) => session.describeTopics(names)),
    async isCompacted(name) {
      const found = await request("Describing topics", (session) => session.describeTopics([name]));
      return found.get(name)?.config.get("cleanup.policy")?.includes("compact");
    },
    async longestRetention({ name, retentionMs }) {
      const found = await request("Describing topics", (session) => session.describeTopics([name]));
      return Math.max(retentionMs, retentionOf(found.get(name)?.config ?? new Map()) ?? 0);
    },
    readAt(partition, offset) {
      return request(`Reading ${formatPartition(partition)} at offset ${offset}`, async (session) => {
        // Even with a 1-byte limit, the broker returns the whole batch that contains the record.
        const fetched = await session.readFrom(partition, offset, 1);
        if (fetched === undefined) await throwIfBlockedByTransaction(session, partition, offset);
        return fetched?.records.find((record) => record.offset === offset);
      });
    },
    findByKey(partition, key, range) {
      return request(`Searching ${formatPartition(partition)} for a key`, (session) =>
        findByKey(session, partition, key, { ...range, waitMs: connection.requestTimeoutMs / 2 }),
      );
    },
    readFrom(partition, offset, maxBytes, options) {
      return request(`Reading ${formatPartition(partition)} from offset ${offset}`, async (session) => {
        const confirmed = options?.confirmLeader
          ? await confirmLeader(session, partition, witnessWaitMs)
          : undefined;
        return failTogetherIfThrottled(session.readFrom(partition, offset, maxBytes, confirmed?.leader));
      });
    },
    brokerCount: () => request("Describing the cluster", (session) => session.brokerCount()),
    createTopic: (topic) => request(`Creating topic ${topic.name}`, (session) => session.createTopic(topic)),
    changeTopic: (name, config) =>
      request(`Changing topic ${name}`, (session) => session.changeTopic(name, config)),
    async probe(topics) {
      try {
        return await request("Probing", (session) => findUnhealthyReason(session, topics), PROBE_MS);
      } catch (error) {
        return publicErrorText(error);
      }
    },
    async [Symbol.asyncDispose]() {
      open?.session.destroy();
      open = undefined;
    },
  };
}

async function hasTopic(session: AdminSession, name: string): Promise<boolean> {
  try {
    await session.describeReplicas([name]);
    return true;
  } catch (error) {
    if (error instanceof TopicMissingError) return false;
    throw error;
  }
}

/** Returns the reason why one of the topics cannot accept writes, if any. */
async function findUnhealthyReason(
  session: AdminSession,
  names: readonly string[],
): Promise<string | undefined> {
  const topics = await session.describeReplicas(names);
  const leaderless = topics.find(({ partitions }) => partitions.some(({ leader }) => leader < 0));
  if (leaderless !== undefined) return `a partition of topic ${leaderless.name} has no leader`;
  const underReplicated = topics.filter(({ partitions }) =>
    partitions.some(({ isr, replicas }) => isr.length < replicas.length),
  );
  if (underReplicated.length === 0) return undefined;
  const described = await session.describeTopics(underReplicated.map(({ name }) => name));
  for (const { name, partitions } of underReplicated) {
    // Undefined if this login may not read the topic's configs.
    const configured = described.get(name)?.config.get(MIN_IN_SYNC);
    for (const { isr, replicas } of partitions) {
      const required = Number(configured ?? defaultMinInSync(replicas.length));
      // Kafka caps min.insync.replicas at the replica count.
      if (isr.length < Math.min(required, replicas.length))
        return `a partition of topic ${name} cannot accept writes: it has ${isr.length} in-sync replicas and needs ${required}`;
    }
  }
  return undefined;
}

function formatPartition({ topic, partition }: TopicPartition): string {
  return `${topic} partition ${partition}`;
}

/** @throws KafkaError if the offset is in the log but an open transaction keeps it from being fetched. */
async function throwIfBlockedByTransaction(
  session: AdminSession,
  { topic, partition }: TopicPartition,
  offset: bigint,
): Promise<void> {
  const range = (await session.logRanges(topic)).get(partition);
  if (range === undefined || offset < range.start || offset >= range.end) return;
  // The record may have arrived since the first fetch.
  if ((await session.readFrom({ topic, partition }, offset, 1)) === undefined)
    throw new KafkaError(
      `a transaction is open at or before offset ${offset}, and later records cannot be read until it ends`,
    );
}

async function moveOffsets(
  session: AdminSession,
  group: string,
  topic: string,
  offsets: ReadonlyMap<number, bigint>,
): Promise<boolean> {
  if (!(await session.commitOffsets(group, topic, offsets))) return false;
  const committed = await session.committedOffsets(group, topic);
  const wrong = [...offsets].filter(([partition, offset]) => committed.get(partition) !== offset);
  if (wrong.length === 0) return true;
  const found = wrong.map(([partition, offset]) => `${partition}: ${committed.get(partition)} for ${offset}`);
  throw new KafkaError(`the offsets read back from Kafka differ from those committed (${found.join(", ")})`);
}

async function findByKey(
  session: AdminSession,
  partition: TopicPartition,
  key: Uint8Array,
  { since, maxRecords, waitMs }: { since: number; maxRecords: number; waitMs: number },
): Promise<ReceivedRecord | undefined> {
  const until = performance.now() + waitMs;
  const wanted = Buffer.from(key);
  let offset = await session.offsetAt(partition, since);
  for (let scanned = 0; offset !== undefined && scanned < maxRecords && performance.now() < until;) {
    const fetched: Fetched | undefined = await session.readFrom(partition, offset, SEARCH_BYTES);
    const found = fetched?.records.find((record) => record.key !== null && wanted.equals(record.key));
    if (found !== undefined) return found;
    if (fetched === undefined) await throwIfBlockedByTransaction(session, partition, offset);
    scanned += fetched?.records.length ?? 0;
    offset = fetched?.next;
  }
  return undefined;
}
