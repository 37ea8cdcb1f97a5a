import { readAttributes } from "#core/dead-letters/attributes.ts";
import { type DeadLetter, decodeDeadLetter, deadLetterId } from "#core/dead-letters/dead-letter.ts";
import {
  type DeadLetterIdentity,
  formatDeadLetterName,
  parseDeadLetterName,
} from "#core/dead-letters/name.ts";
import { matchesIndexedRecord, type ReplayOwner } from "#core/dead-letters/replay.ts";
import { encodeUtf8 } from "#core/encoding/utf8.ts";
import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { DAY_MS } from "#core/time-units.ts";
import { type Admin, type ReceivedRecord } from "#event-log/log.ts";
import { type Topic } from "#event-log/topics.ts";
import { type DeadLetteredRecord } from "#postgres/dead-letters/insert.ts";
import { findDeadLetters } from "#postgres/dead-letters/dead-letters.ts";
import { type Database } from "#postgres/db/pool.ts";
import {
  type Corrections,
  filterConsumed,
  findScan,
  type ForeignRecord,
  deleteExpiredForeign,
  type DeadLetterScan,
  saveCorrections,
} from "#postgres/dead-letters/reconciliation.ts";
import { type Logger } from "#runtime/log.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

import { toIndexEntry } from "../persist/index-entry.ts";

/** Options for {@link createReconcile}. */
export interface ReconcileOptions {
  readonly db: Database;
  readonly admin: Pick<Admin, "logRanges" | "readFrom">;
  /** The dead-letter topic. */
  readonly letters: Pick<Topic, "name">;
  /** The group and topic whose dead letters are indexed. Any other record is foreign. */
  readonly owner: Pick<ReplayOwner, "group" | "topic">;
  readonly telemetry: Telemetry;
  readonly log: Logger;
}

/** Reconciles the index with the next portion of each partition of the dead-letter topic. */
export type Reconcile = (now: Date, signal: AbortSignal) => Promise<void>;

/** Per partition and round. A fetch returns up to 1 MiB, or one record batch if that is larger. */
const MAX_FETCHES = 10;
const FETCH_BYTES = 1_048_576;
/** How often each partition is rescanned from its start. */
const FULL_SCAN_INTERVAL_MS = DAY_MS;

type Owner = Pick<ReplayOwner, "group" | "topic" | "partitions">;

/** A dead letter of this installation and the record that holds it. */
interface OwnDeadLetter extends DeadLetterIdentity {
  readonly record: ReceivedRecord;
  readonly letter: DeadLetter;
}

/**
 * Reconciles the index with the dead-letter topic, which is the source of truth. It adds missing rows, points rows at
 * the latest copy of their dead letter, and lists other records as foreign. It resumes from a position saved in
 * PostgreSQL and rescans the whole topic daily, which also repairs a restored database. Several workers can run it at
 * once.
 */
export function createReconcile({ db, admin, letters, owner, telemetry, log }: ReconcileOptions): Reconcile {
  const topic = letters.name;
  return async (now, signal) => {
    const ranges = await admin.logRanges(topic);
    for (const [partition, { start, end }] of ranges) {
      const at = { topic, partition };
      await deleteExpiredForeign(db, at, start);
      let before = await findScan(db, at);
      let scan = resumeScan(before, { start, end }, now);
      for (let fetches = 0; fetches < MAX_FETCHES && !signal.aborted; fetches += 1) {
        // Check on reaching the end, not at the start of a round, because new dead letters may arrive before every
        // round.
        if (scan.next >= end && isFullScanDue(scan, now)) scan = { next: start, beganAt: now };
        if (scan.next >= end) break;
        const fetched = await admin.readFrom(at, scan.next, FETCH_BYTES);
        // Another producer's open transaction blocks the remaining records. Retry in the next round.
        if (fetched === undefined) {
          log.warn("Cannot read further in the dead-letter topic because a transaction in it is open", {
            topic,
            partition,
            offset: scan.next,
          });
          break;
        }
        const { next } = fetched;
        const corrections = await findCorrections(fetched.records);
        const after: DeadLetterScan = { next, beganAt: scan.beganAt };
        if (!(await saveCorrections(db, { ...at, before, after }, corrections.found))) break;
        corrections.count();
        before = scan = after;
      }
    }
  };

  async function findCorrections(
    records: readonly ReceivedRecord[],
  ): Promise<{ readonly found: Corrections; count(): void }> {
    // Counted after the fetch, because the topic may have gained partitions since this process started.
    const { size: partitions } = await admin.logRanges(owner.topic);
    const [found, foreign] = splitOwnAndForeign(records, { ...owner, partitions });
    const names = new Map(found.map((each) => [formatDeadLetterName(each), each]));
    const rows = new Map(
      (await findDeadLetters(db, [...names.values()], { withErased: true })).map((row) => [
        formatDeadLetterName(row),
        row,
      ]),
    );
    // Any producer can write under a dead letter's name, so trust the row that a worker wrote.
    const [own, forged] = [true, false].map((wanted) =>
      found.filter((each) => {
        const row = rows.get(formatDeadLetterName(each));
        return (row === undefined || matchesIndexedRecord(each.letter, row)) === wanted;
      }),
    );
    for (const { record } of forged!)
      foreign.push({ ...record, why: "It has the name of a dead letter but holds a different record." });
    // If a fetch has two copies, the later one wins.
    const latest = new Map(own!.map((each) => [formatDeadLetterName(each), each]));
    const unknown = [...latest.values()].filter((each) => !rows.has(formatDeadLetterName(each)));
    const restored = await filterConsumed(db, unknown);
    const moved = [...latest].flatMap(([name, each]) => {
      const row = rows.get(name);
      const indexed = row?.letterPosition;
      const isLater =
        indexed?.topic !== topic ||
        (indexed.partition === each.record.partition && indexed.offset < each.record.offset);
      return row !== undefined && isLater ? [each] : [];
    });
    // Weir 0.1 indexed attributes only for valid events.
    const incomplete = [...latest].flatMap(([name, each]) => {
      const row = rows.get(name);
      const isIndexedCopy = row?.letterPosition?.offset === each.record.offset && !moved.includes(each);
      return isIndexedCopy && row.attributes === undefined && readAttributes(each.letter) !== undefined
        ? [each]
        : [];
    });
    return {
      found: {
        deadLetters: [...restored, ...moved, ...incomplete].map((each) => ({
          group: each.group,
          record: toIndexRecord(each),
        })),
        foreign,
        notForeign: own!.map(({ record }) => record),
      },
      count() {
        telemetry.count("weir.dead_letters.reconciled", { outcome: "restored" }, restored.length);
        telemetry.count("weir.dead_letters.reconciled", { outcome: "moved" }, moved.length);
        telemetry.count("weir.dead_letters.reconciled", { outcome: "foreign" }, foreign.length);
        if (restored.length + moved.length === 0) return;
        log.warn("Repaired the dead-letter index from the dead-letter topic", {
          topic,
          restored: restored.length,
          moved: moved.length,
        });
      },
    };
  }
}

function resumeScan(
  scan: DeadLetterScan | undefined,
  { start, end }: { readonly start: bigint; readonly end: bigint },
  now: Date,
): DeadLetterScan {
  // A position beyond the end means that the log was replaced.
  if (scan === undefined || scan.next > end) return { next: start, beganAt: now };
  return scan.next < start ? { next: start, beganAt: scan.beganAt } : scan;
}

/** Also true if the last scan appears to start in the future, because the clock was wrong. */
function isFullScanDue({ beganAt }: DeadLetterScan, now: Date): boolean {
  return Math.abs(now.getTime() - beganAt.getTime()) >= FULL_SCAN_INTERVAL_MS;
}

function splitOwnAndForeign(
  records: readonly ReceivedRecord[],
  owner: Owner,
): readonly [OwnDeadLetter[], ForeignRecord[]] {
  const found: OwnDeadLetter[] = [];
  const foreign: ForeignRecord[] = [];
  for (const record of records) {
    const letter = readOwn(record, owner);
    if (typeof letter === "string") foreign.push({ ...record, why: letter });
    else found.push({ group: letter.group, ...letter.position, record, letter });
  }
  return [found, foreign];
}

const MAX_ATTEMPT = 2 ** 31 - 1;
/** Kafka's limit for group and topic names. */
const MAX_NAME = 249;

/**
 * Returns the record's dead letter, or the reason why it is foreign. Values that the index cannot hold make it foreign
 * too.
 */
function readOwn({ key, value }: ReceivedRecord, owner: Owner): DeadLetter | string {
  if (value === null) return "It has no value.";
  const decoded = decodeDeadLetter(value);
  if (!decoded.ok)
    return `It is not a dead letter: ${decoded.violations.map(({ description }) => description).join(" ")}`;
  const { group, position, attempt } = decoded.value;
  const id = Buffer.from(encodeUtf8(deadLetterId(group, position)));
  if (key === null || !id.equals(key)) return "Its key does not match the dead letter in its value.";
  const isNamed = parseDeadLetterName(formatDeadLetterName({ group, ...position })).ok && group !== "";
  if (
    !isNamed ||
    group.length > MAX_NAME ||
    position.topic.length > MAX_NAME ||
    attempt < 0 ||
    attempt > MAX_ATTEMPT
  )
    return "It has an invalid group, topic, partition, offset or attempt.";
  // `weir log move` copies dead letters to Kafka, whose topic may have fewer partitions.
  const isOwnPartition =
    position.topic === owner.topic
      ? position.partition < owner.partitions
      : position.topic === POSTGRES_TOPICS.events;
  if (group !== owner.group || !isOwnPartition)
    return (
      `It is a dead letter of group ${group} for ${position.topic} partition ${position.partition}. This installation ` +
      `uses group ${owner.group} and topic ${owner.topic}, which has ${owner.partitions} partitions.`
    );
  return decoded.value;
}

function toIndexRecord({ letter, record: at }: OwnDeadLetter): DeadLetteredRecord {
  const { position, reason, detail, attempt, timestamp, key, value, headers, time } = letter;
  const record: ReceivedRecord = { ...position, key, value, headers, timestamp };
  const { topic, partition, offset } = at;
  const millis = time.seconds * 1_000 + Math.floor(time.nanos / 1_000_000);
  return toIndexEntry(
    { record, reason, detail },
    { position: { topic, partition, offset }, time: millis, attempt },
  );
}
