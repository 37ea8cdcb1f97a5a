import { conditionOf } from "#postgres/db/errors.ts";
import { shouldReplaceReadOnly } from "#postgres/db/sessions/login-backoff.ts";

import { type ConsumerAdmin } from "../consumer/member.ts";
import { type Admin, type FetchedRecords, type ReceivedRecord, type TopicPartition } from "../log.ts";
import { within } from "../waiting.ts";
import { type Connections, describeError, describeMissing, request } from "./connections.ts";
import { listMembers, moveOffsets, readCommitted } from "./groups.ts";
import { fetchRecords, findOffsetAt, readRanges } from "./read.ts";
import { readLongestRetention } from "./retention.ts";
import { readRetention } from "./topics.ts";

/** How long a probe may take, on top of the wait for its connection. */
const PROBE_MS = 2_000;
/** The fetch size and the time limit when searching for a key. */
const SEARCH = { bytes: 1_048_576, ms: 5_000 };

const PROBE = `
select current_setting('transaction_read_only')::bool as "isReadOnly",
  (select min(wanted) from unnest($1::text[]) as wanted where not exists (select from event_log.topic where name = wanted)) as missing`;

interface ProbeRow {
  readonly isReadOnly: boolean;
  readonly missing: string | null;
}

/** Creates the admin of the log in PostgreSQL. Disposing of it does nothing, because the log owns the connections. */
export function createPostgresAdmin(connections: Connections): Admin & ConsumerAdmin {
  const { appends, requests: db } = connections;
  const run = <T>(what: string, work: () => Promise<T>): Promise<T> => request(connections, what, work);

  const logRanges: Admin["logRanges"] = (topic) =>
    run(`Listing the offsets of topic ${topic}`, async () => {
      const ranges = await readRanges(db, topic);
      if (ranges.size === 0) throw new Error(describeMissing(topic));
      return ranges;
    });

  const hasTopic: Admin["hasTopic"] = (name) =>
    run(`Looking for topic ${name}`, async () => (await readRetention(db, name)) !== undefined);

  async function read(
    { topic, partition }: TopicPartition,
    offset: bigint,
    maxBytes: number,
  ): Promise<FetchedRecords | undefined> {
    const fetched = (await fetchRecords(db, topic, new Map([[partition, offset]]), maxBytes)).get(partition)!;
    return fetched.records.length === 0 ? undefined : fetched;
  }

  async function findByKey(
    partition: TopicPartition,
    key: Buffer,
    { since, maxRecords }: { readonly since: number; readonly maxRecords: number },
  ): Promise<ReceivedRecord | undefined> {
    const until = performance.now() + SEARCH.ms;
    let offset = await findOffsetAt(db, partition, since);
    for (let scanned = 0; offset !== undefined && scanned < maxRecords && performance.now() < until;) {
      const fetched: FetchedRecords | undefined = await read(partition, offset, SEARCH.bytes);
      const found = fetched?.records.find((record) => record.key !== null && key.equals(record.key));
      if (found !== undefined) return found;
      scanned += fetched?.records.length ?? 0;
      offset = fetched?.next;
    }
    return undefined;
  }

  async function probe(topics: readonly string[]): Promise<string | undefined> {
    // The probe uses the pool of the appends, so that its result says whether an append would work.
    const client = await appends.pool.connect();
    let shouldClose = true;
    try {
      const statement = { name: "event-log.probe", text: PROBE, values: [topics] };
      const { isReadOnly, missing } = (await client.query<ProbeRow>(statement)).rows[0]!;
      shouldClose = isReadOnly && shouldReplaceReadOnly(client);
      if (isReadOnly) return "PostgreSQL is read-only, so the event log cannot accept writes";
      return missing === null ? undefined : describeMissing(missing);
    } finally {
      // Without traffic, nothing else would replace a connection to a former primary.
      client.release(shouldClose);
    }
  }

  return {
    logRanges,
    confirmEnd: async ({ topic, partition }) => (await logRanges(topic)).get(partition)!,
    partitionCount: async (topic) => (await logRanges(topic)).size,
    committedOffsets: (group, topic) =>
      run(`Fetching the offsets of group ${group}`, () => readCommitted(db, group, topic)),
    groupMembers: (group) => run(`Listing the members of group ${group}`, () => listMembers(db, group)),
    moveOffsets: (group, topic, offsets) =>
      run(`Moving the offsets of group ${group}`, () => moveOffsets(db, group, topic, offsets)),
    offsetAt: (at, timestamp) =>
      run(`Looking up an offset of ${nameOf(at)} by timestamp`, () => findOffsetAt(db, at, timestamp)),
    hasTopic,
    isCompacted: async (name) => ((await hasTopic(name)) ? false : undefined),
    longestRetention: (topic) => run(`Describing topic ${topic.name}`, () => readLongestRetention(db, topic)),
    readAt: (at, offset) =>
      run(`Reading ${nameOf(at)} at offset ${offset}`, async () => (await read(at, offset, 1))?.records[0]),
    findByKey: (at, key, range) =>
      run(`Searching ${nameOf(at)} for a key`, () => findByKey(at, Buffer.from(key), range)),
    readFrom: (at, offset, maxBytes) =>
      run(`Reading ${nameOf(at)} from offset ${offset}`, () => read(at, offset, maxBytes)),
    probe: (topics) =>
      within(appends.connectTimeoutMs + PROBE_MS, "Probing", probe(topics)).catch(
        (error: unknown) => `PostgreSQL ${conditionOf(error)}: ${describeError(error)}`,
      ),
    [Symbol.asyncDispose]: () => Promise.resolve(),
  };
}

function nameOf({ topic, partition }: TopicPartition): string {
  return `${topic} partition ${partition}`;
}
