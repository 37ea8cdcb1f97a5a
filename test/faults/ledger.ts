import { hash } from "node:crypto";
import pg from "pg";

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
}

/** The identity of an event. */
export interface EventName {
  readonly source: string;
  readonly id: string;
}

/**
 * Records a payload hash and the acknowledgement of every sent event, and checks that no row is lost, duplicated,
 * altered or invented. Read the rows from the store directly, so that a bug in Weir's readers cannot hide a problem.
 * Events are identified by index and take 18 bytes each, so a million is cheap.
 */
export interface Ledger {
  sent(index: number, payload: Uint8Array): void;
  acknowledged(index: number): void;
  readonly acknowledgedCount: number;
  compare(stored: AsyncIterable<Row>): Promise<Verdict>;
}

const HASH_BYTES = 16;
const SOURCES = 97;

/** The name of the event with this index. */
export function nameOf(index: number): EventName {
  return { source: `/faults/${index % SOURCES}`, id: `event-${index}` };
}

/** The inverse of `naming`, whose ids end with the index. Undefined for a name that it cannot have produced. */
export function indexOf({ source, id }: EventName, naming: typeof nameOf = nameOf): number | undefined {
  const index = Number(/\d+$/.exec(id)?.[0] ?? Number.NaN);
  const name = naming(index);
  return name.source === source && name.id === id ? index : undefined;
}

const hashOf = (bytes: Uint8Array): Buffer => hash("sha256", bytes, "buffer").subarray(0, HASH_BYTES);

/** Creates an empty ledger for this many events, numbered from 0. */
export function createLedger(events: number, naming: typeof nameOf = nameOf): Ledger {
  const hashes = Buffer.alloc(events * HASH_BYTES);
  const wasSent = new Uint8Array(events);
  const isAcknowledged = new Uint8Array(events);
  let acknowledgedCount = 0;
  return {
    sent(index, payload) {
      hashOf(payload).copy(hashes, index * HASH_BYTES);
      wasSent[index] = 1;
    },
    acknowledged(index) {
      if (isAcknowledged[index] === 0) acknowledgedCount += 1;
      isAcknowledged[index] = 1;
    },
    get acknowledgedCount() {
      return acknowledgedCount;
    },
    async compare(stored) {
      const seen = new Uint8Array(events);
      const found: Record<"lost" | "doubled" | "altered" | "invented", string[]> = {
        lost: [],
        doubled: [],
        altered: [],
        invented: [],
      };
      const note = (kind: keyof typeof found, { source, id }: EventName): void => {
        if (found[kind].length < MAX_NAMES) found[kind].push(`${source} ${id}`);
      };
      let rows = 0;
      for await (const row of stored) {
        rows += 1;
        const index = indexOf(row, naming);
        if (index === undefined || wasSent[index] !== 1) {
          note("invented", row);
          continue;
        }
        if (seen[index] === 1) note("doubled", row);
        seen[index] = 1;
        const sent = hashes.subarray(index * HASH_BYTES, (index + 1) * HASH_BYTES);
        if (!hashOf(row.data ?? new Uint8Array()).equals(sent)) note("altered", row);
      }
      for (let index = 0; index < events; index++) {
        if (isAcknowledged[index] === 1 && seen[index] === 0) note("lost", naming(index));
      }
      return { acknowledged: acknowledgedCount, rows, ...found };
    },
  };
}

const MAX_NAMES = 20;

/** A stored event. */
export interface Row extends EventName {
  readonly data: Uint8Array | null;
}

/** Reads every event in PostgreSQL. */
export async function* rowsOf(databaseUrl: string): AsyncGenerator<Row> {
  const client = new pg.Client({ connectionString: databaseUrl });
  await client.connect();
  try {
    await client.query("begin read only");
    await client.query("declare every_row no scroll cursor for select source, id, data from events.event");
    for (;;) {
      const { rows } = await client.query<Row>("fetch 2000 from every_row");
      if (rows.length === 0) return;
      yield* rows;
    }
  } finally {
    await client.end();
  }
}
