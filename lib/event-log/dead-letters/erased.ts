import { type DeadLetter } from "#core/dead-letters/dead-letter.ts";
import { matchesIndexedRecord } from "#core/dead-letters/replay.ts";
import { encodeUtf8 } from "#core/encoding/utf8.ts";
import { recordContains } from "#core/erasures/containing.ts";
import {
  deadLetterItem,
  type ErasureQuery,
  eventItem,
  isCovered,
  isMatch,
  type Item,
} from "#core/erasures/erasure.ts";
import { type InvalidRecord, judgeInvalidRecord } from "#core/erasures/invalid-records.ts";
import { type TextSearch } from "#core/erasures/text-search.ts";
import { type Database } from "#postgres/db/pool.ts";

import { type DeadLetterBulkReader } from "./bulk-reader.ts";
import { withNewId } from "./conflicts.ts";
import { type CopyLookup, orCopy } from "./copies.ts";
import { type DeadLetterLookup } from "./reader.ts";
import { decodeRecord } from "../record.ts";

/** A row of the dead-letter index. */
export interface IndexRow
  extends CopyLookup, Pick<InvalidRecord, "attributes">, Pick<DeadLetterLookup, "letterPosition"> {
  /** When it was dead-lettered, in microseconds since 1970. */
  readonly time: bigint;
  readonly reason: string;
}

/** The result of {@link judgeDeadLetters}. */
export interface Judged<Cursor> {
  /** For each match, the dead letter and, if its record is a valid event, the event that its replay would store. */
  readonly matches: readonly (readonly Item[])[];
  /** How many were judged, and for how many of those the query could not be decided. */
  readonly count: number;
  readonly undecided: number;
  /** Where to continue; undefined after the last dead letter. */
  readonly next: Cursor | IndexRow | undefined;
}

/**
 * Judges a page of dead letters by their records until `performance.now()` reaches `until`, but at least one. Rejects with a
 * EventLogError if the log does not respond.
 */
export async function judgeDeadLetters<Cursor>(
  db: Database,
  reader: DeadLetterBulkReader,
  query: ErasureQuery,
  page: { readonly deadLetters: readonly IndexRow[]; readonly next: Cursor | undefined },
  until: number,
): Promise<Judged<Cursor>> {
  const results: (readonly Item[] | undefined)[] = [];
  for (const row of page.deadLetters) {
    results.push(await judge(db, reader, query, row));
    if (performance.now() >= until) break;
  }
  const count = results.length;
  return {
    matches: results.flatMap((items) => (items?.length ? [items] : [])),
    count,
    undecided: results.filter((items) => items === undefined).length,
    next: count < page.deadLetters.length ? page.deadLetters[count - 1] : page.next,
  };
}

async function judge(
  db: Database,
  reader: DeadLetterBulkReader,
  query: ErasureQuery,
  row: IndexRow,
): Promise<readonly Item[] | undefined> {
  const { group, topic, partition, offset, attributes } = row;
  // A foreign record is listed from the topic itself, so its row cannot be cleared.
  if (group === "") return undefined;
  const read = await orCopy(db.pool, row, await reader.read(row));
  const letter = read?.ok === true && matchesIndexedRecord(read.value, row) ? read.value : undefined;
  const decoded = letter && decodeRecord({ ...letter, ...letter.position });
  if (decoded?.ok === true) {
    const verdict = isMatch(query, decoded.value);
    if (verdict === undefined) return undefined;
    if (!verdict) return [];
    // The identity of a conflict belongs to another event, which may not match.
    return [
      deadLetterItem(row),
      eventItem(row.reason === "CONFLICT" ? withNewId(decoded.value, letter!) : decoded.value),
    ];
  }
  const record = {
    position: { topic, partition, offset },
    acceptTime: Number(row.recordTime / 1_000n),
    attributes,
    value: letter?.value ?? row.preview,
  };
  if (!isCovered(query, record)) return [];
  const { filter, search, now } = query;
  const verdicts = [
    filter === undefined || judgeInvalidRecord(filter, record, now),
    search === undefined || contains(search, row, letter),
  ];
  if (verdicts.includes(false)) return [];
  return verdicts.includes(undefined) ? undefined : [deadLetterItem(row)];
}

function contains(search: TextSearch, row: IndexRow, letter: DeadLetter | undefined): boolean | undefined {
  // The index has only a part of a record that is gone.
  if (letter === undefined)
    return recordContains(search, [row.preview, encodeUtf8(row.attributes?.subject ?? "")]) || undefined;
  // Weir's own headers name the sender, who is not what an event is about.
  const headers = letter.headers.filter(([name]) => !name.startsWith("weir-")).map(([, value]) => value);
  return recordContains(
    search,
    [letter.key, letter.value, ...headers].filter((part) => part !== null),
  );
}
