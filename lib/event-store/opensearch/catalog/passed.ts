import { type Tx } from "#postgres/db/tx.ts";

import { type LogEnd, type PartitionLog } from "./committed-offsets.ts";
import { type Document } from "../document.ts";
import { and, anyOf, compareLong, type Query } from "../filter/query.ts";

// Storing has passed a document if its offset is below the end of its log's committed offsets. That end only grows. So a
// document that storing has not passed gets its row group from a later commit, and one that it has passed never does.

/** SQL: the {@link LogEnd} of each log, for {@link toLogEnds}. */
export const LOG_ENDS = `array(
  select json_build_array(topic, partition, log::text, coalesce(upper(offsets), 0)::text) from events.committed_offsets)`;

/** The value of {@link LOG_ENDS}. */
export type EndRows = readonly (readonly [topic: string, partition: number, log: string, end: string])[];

/** Converts the value of {@link LOG_ENDS}. */
export function toLogEnds(rows: EndRows): readonly LogEnd[] {
  return rows.map(([topic, partition, log, end]) => ({
    topic,
    partition,
    log: BigInt(log),
    end: BigInt(end),
  }));
}

/** Returns where the committed offsets of each log end. */
export async function readLogEnds(db: Pick<Tx, "query">): Promise<readonly LogEnd[]> {
  return toLogEnds((await db.query<{ ends: EndRows }>({ text: `select ${LOG_ENDS} as ends` })).rows[0]!.ends);
}

/** The end of a log among these, if they have it. */
export function endOf(ends: readonly LogEnd[], { topic, partition, log }: PartitionLog): bigint | undefined {
  return ends.find((each) => each.partition === partition && each.log === log && each.topic === topic)?.end;
}

/** Whether a document is below the end of its log. */
export function isPassed(ends: readonly LogEnd[], { stored: { position }, log }: Document): boolean {
  return position.offset < (endOf(ends, { ...position, log }) ?? 0n);
}

/** Selects the documents of one log that are below its end. */
export function selectPassed({ topic, partition, log, end }: LogEnd): Query {
  return and(
    anyOf("topic", [topic]),
    { term: { partition } },
    compareLong("log", "=", log),
    compareLong("offset", "<", end),
  );
}
