import { randomBytes } from "node:crypto";

import { encodeArray } from "#postgres/db/encoding/binary-format.ts";
import { isRolledBack } from "#postgres/db/errors.ts";
import { outageOf } from "#postgres/db/health/probe.ts";

import { type Batch } from "../producer/pending-record.ts";
import { rejectIfMissingTooLong, type Sender, type SendResult } from "../producer/sender.ts";
import { within } from "../waiting.ts";
import { encodeBatch } from "./batch-format.ts";
import { compress } from "./compression.ts";
import { type Connections, describeError, describeMissing, SERVER_START } from "./connections.ts";
import { createAnnouncer } from "./announcer.ts";
import { type FailoverWatch } from "./failover-watch.ts";

const APPEND = `
select written_partition as partition, first_offset as first, extract(epoch from now()) as at, pg_backend_pid() as pid, ${SERVER_START}
from event_log.append($1, $2, $3, $4::int4[], $5::int4[], $6::int8[], $7::bytea[])`;

interface AppendRow {
  readonly partition: number;
  readonly first: string;
  readonly at: string;
  readonly pid: number;
  readonly serverStart: string;
}

/** `within` makes a wait abortable, and requires a time limit. The pool's own timeouts end the wait long before this one. */
const GIVE_UP_MS = 600_000;

/**
 * Appends each batch in one statement, which commits by itself, and notifies other processes in the same round trip.
 *
 * A batch whose response was lost is resent under the same producer id and sequence number until the database answers, even
 * if nobody waits for its records any more. Until then the lost attempt could still commit, after records that were
 * published later. So no record is written twice or out of order.
 */
export function createPostgresSender(
  connections: Connections,
  topic: string,
  watch?: Pick<FailoverWatch, "remember">,
): Sender {
  const { appends } = connections;
  const beginAnnouncement = createAnnouncer(topic, connections.readers, connections.notifier);
  const producer = randomBytes(8).readBigInt64BE();
  let sequence = 0;
  let isConnected = false;
  /** Whether an attempt with the current sequence number may have committed, or may still do so. */
  let isInDoubt = false;

  /**
   * Returns the offset of the batch's first record in each partition that exists. Calls `onSending` once it has a
   * connection. If it fails before that call, this attempt has written nothing.
   */
  async function append(batch: Batch, onSending: () => void): Promise<ReadonlyMap<number, bigint>> {
    const partitions = [...batch.keys()];
    const contents = Array.from(batch.values(), (each) => encodeBatch(each.map(({ record }) => record)));
    const identity = { producer, sequence };
    const values = [
      topic,
      producer,
      sequence,
      ...encodeColumns(batch),
      encodeArray("bytea", contents.map(compress)),
    ];
    const client = await appends.pool.connect();
    onSending();
    const announcement = beginAnnouncement(partitions);
    let rows: readonly AppendRow[];
    try {
      client.connection.stream.cork();
      const appended = client.query<AppendRow>({
        name: "event-log.append",
        text: APPEND,
        values,
      });
      // It runs as soon as the append has committed. If it fails, the readers' polls find the records.
      if (announcement.payloads.length > 0)
        client.query(connections.notifier.notifyingOthers(announcement.payloads)).catch(() => {});
      client.connection.stream.uncork();
      ({ rows } = await appended);
      client.release();
    } catch (error) {
      // After a failover, only a new connection finds the new primary.
      client.release(error as Error);
      throw error;
    }
    const watched = rows.find(({ partition }) =>
      batch.get(partition)!.some(({ record }) => !record.isFromOwnDatabase),
    );
    if (watched !== undefined)
      watch?.remember(`${watched.serverStart} ${watched.pid}`, { ...watched, ...identity });
    for (const { partition, first, serverStart } of rows)
      announcement.complete(partition, {
        first: BigInt(first),
        content: contents[partitions.indexOf(partition)]!,
        serverStart,
      });
    return new Map(rows.map(({ partition, first }) => [partition, BigInt(first)]));
  }

  function conclude(batch: Batch, written: ReadonlyMap<number, bigint>): SendResult {
    let detail: string | undefined;
    for (const [partition, records] of batch) {
      if (written.has(partition)) continue;
      detail = describeMissing(topic, partition);
      for (const each of records) {
        each.sent = false;
        rejectIfMissingTooLong(each, detail);
      }
    }
    return { written, failure: detail === undefined ? undefined : { cause: "TOPIC_MISSING", detail } };
  }

  return {
    destination: "PostgreSQL",
    hasCostlyBatches: true,
    describeUnreachable: (error) => outageOf(appends, error).text,
    get isConnected() {
      return isConnected;
    },
    async connect(signal) {
      const connected = appends.pool.connect().then((client) => client.release());
      await within(GIVE_UP_MS, "Connecting to PostgreSQL", connected, signal);
      isConnected = true;
    },
    async send(batch, fresh, signal) {
      if (!isInDoubt) sequence += 1;
      let wasSent = false;
      try {
        const appended = append(batch, () => (wasSent = true));
        const written = await within(GIVE_UP_MS, "Publishing", appended, signal);
        isInDoubt = false;
        return conclude(batch, written);
      } catch (error) {
        // An abort ends only the wait: `append` goes on, and may still commit.
        isInDoubt ||= signal.aborted || (wasSent && !isRolledBack(error));
        isConnected = wasSent;
        if (!isInDoubt) for (const each of fresh) each.sent = false;
        const detail = `PostgreSQL is not accepting records for ${topic}: ${describeError(error)}`;
        return { failure: { cause: "BROKER_AWAY", detail, error }, mustResend: isInDoubt };
      }
    },
    disconnect() {
      isConnected = false;
    },
  };
}

/** The arrays of partitions, record counts and latest timestamps. */
function encodeColumns(batch: Batch): readonly Buffer[] {
  const contents = Array.from(batch.values(), (each) => each.map(({ record }) => record));
  const latest = contents.map((records) => BigInt(Math.max(...records.map(({ timestamp }) => timestamp))));
  const counts = contents.map(({ length }) => length);
  return [encodeArray("int4", [...batch.keys()]), encodeArray("int4", counts), encodeArray("int8", latest)];
}
