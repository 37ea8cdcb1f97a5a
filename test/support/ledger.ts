import { hash } from "node:crypto";
import { timestampMs } from "@bufbuild/protobuf/wkt";
import pg from "pg";

import { WEIR_PRINCIPAL } from "#core/own-events.ts";

import { type Receipt, Stage } from "../../sdk/index.ts";

/** The result of comparing acknowledged events with stored ones. Each list has at most 20 names. */
export interface Verdict {
  readonly acknowledged: number;
  readonly rows: number;
  /** Acknowledged and not stored. */
  readonly lost: readonly string[];
  /** Stored more than once. */
  readonly doubled: readonly string[];
  /** Stored with different bytes than were sent. */
  readonly altered: readonly string[];
  /** Stored and never sent. */
  readonly invented: readonly string[];
  /** Stored in another partition than its receipt says, or at a later offset. An earlier one is that of a first copy. */
  readonly misplaced: readonly string[];
  /** Stored from a request that was refused. */
  readonly refused: readonly string[];
  /** Stored only after a receipt had said that it was. */
  readonly storedLate: readonly string[];
}

/** The identity of an event. */
export interface EventName {
  readonly source: string;
  readonly id: string;
}

/**
 * Records a payload hash and the answers for every sent event, and checks the stored rows against them.
 * Read the rows from the store directly, so that a bug in Weir's readers cannot hide a problem.
 * Events are identified by index and take 44 bytes each, so a million is cheap.
 */
export interface Ledger {
  sent(index: number, payload: Uint8Array): void;
  /** Records that a request may or may not have published the event. A refusal promises that it has not. */
  unknown(index: number): void;
  acknowledged(index: number, receipt?: Receipt): void;
  readonly acknowledgedCount: number;
  compare(stored: AsyncIterable<Row>): Promise<Verdict>;
}

const HASH_BYTES = 16;
/** The run and PostgreSQL share a clock, but it can be adjusted. */
const CLOCK_SLACK_MS = 100;

/** The source of every event that a run sends. */
export const SOURCE = "/faults";

/** The name of the event with this index. */
export function nameOf(index: number): EventName {
  return { source: SOURCE, id: String(index) };
}

/** The inverse of {@link nameOf}. Undefined for a name that it cannot have produced. */
export function indexOf({ source, id }: EventName): number | undefined {
  return source === SOURCE && /^\d+$/.test(id) ? Number(id) : undefined;
}

const hashOf = (bytes: Uint8Array): Buffer => hash("sha256", bytes, "buffer").subarray(0, HASH_BYTES);

/** Creates an empty ledger for this many events, numbered from 0. */
export function createLedger(events: number): Ledger {
  const hashes = Buffer.alloc(events * HASH_BYTES);
  const wasSent = new Uint8Array(events);
  const isAcknowledged = new Uint8Array(events);
  const wasUnknown = new Uint8Array(events);
  const partitions = new Int8Array(events).fill(-1);
  const offsets = new BigInt64Array(events);
  const acceptedAt = new Float64Array(events);
  const storedBy = new Float64Array(events).fill(Infinity);
  let acknowledgedCount = 0;
  return {
    sent(index, payload) {
      hashOf(payload).copy(hashes, index * HASH_BYTES);
      wasSent[index] = 1;
    },
    unknown(index) {
      wasUnknown[index] = 1;
    },
    acknowledged(index, receipt) {
      if (isAcknowledged[index] === 0) acknowledgedCount += 1;
      isAcknowledged[index] = 1;
      if (receipt === undefined) return;
      partitions[index] = receipt.position!.partition;
      offsets[index] = receipt.position!.offset;
      acceptedAt[index] = timestampMs(receipt.acceptTime!);
      if (receipt.stage === Stage.STORED) storedBy[index] = Date.now();
    },
    get acknowledgedCount() {
      return acknowledgedCount;
    },
    async compare(stored) {
      const seen = new Uint8Array(events);
      const found: Record<Exclude<keyof Verdict, "acknowledged" | "rows">, string[]> = {
        lost: [],
        doubled: [],
        altered: [],
        invented: [],
        misplaced: [],
        refused: [],
        storedLate: [],
      };
      const note = (kind: keyof typeof found, { source, id }: EventName): void => {
        if (found[kind].length < MAX_NAMES) found[kind].push(`${source} ${id}`);
      };
      let rows = 0;
      for await (const row of stored) {
        rows += 1;
        const index = indexOf(row);
        if (index === undefined || wasSent[index] !== 1) {
          note("invented", row);
          continue;
        }
        if (seen[index] === 1) note("doubled", row);
        seen[index] = 1;
        const sent = hashes.subarray(index * HASH_BYTES, (index + 1) * HASH_BYTES);
        if (!hashOf(row.data ?? new Uint8Array()).equals(sent)) note("altered", row);
        if (row.storedAt === undefined || partitions[index] === -1) continue;
        if (row.partition !== partitions[index] || BigInt(row.offset!) > offsets[index]!)
          note("misplaced", row);
        if (row.acceptedAt!.getTime() !== acceptedAt[index] && wasUnknown[index] === 0) note("refused", row);
        if (row.storedAt.getTime() > storedBy[index]! + CLOCK_SLACK_MS) note("storedLate", row);
      }
      for (let index = 0; index < events; index++) {
        if (isAcknowledged[index] === 1 && seen[index] === 0) note("lost", nameOf(index));
      }
      return { acknowledged: acknowledgedCount, rows, ...found };
    },
  };
}

const MAX_NAMES = 20;

/** A stored event. */
export interface Row extends EventName {
  readonly data: Uint8Array | null;
  /** These four are needed only to check receipts. */
  readonly partition?: number;
  readonly offset?: string;
  readonly acceptedAt?: Date;
  readonly storedAt?: Date;
}

/** Reads every event in PostgreSQL, apart from Weir's own. */
export async function* rowsOf(databaseUrl: string): AsyncGenerator<Row> {
  const client = new pg.Client({ connectionString: databaseUrl });
  await client.connect();
  try {
    await client.query("begin read only");
    await client.query(`declare every_row no scroll cursor for
      select source, id, data, partition, "offset", receive_time as "acceptedAt", stored_at as "storedAt"
      from events.event where principal <> '${WEIR_PRINCIPAL}'`);
    for (;;) {
      const { rows } = await client.query<Row>("fetch 2000 from every_row");
      if (rows.length === 0) return;
      yield* rows;
    }
  } finally {
    await client.end();
  }
}
