import { encodeArray } from "../../db/encoding/binary-format.ts";
import { microsSql } from "../../db/encoding/columns.ts";
import { type Tx } from "../../db/tx.ts";
import { type DueBatch, type DueRequest, type EventSource, readDue } from "../due.ts";
import { IS_BLOCKED } from "../ordering.ts";
import { FRONT } from "../position.ts";
import { dueFrom } from "../../schema/queue-starts.ts";

/** Asks for the next probe of a circuit that is not closed. */
export interface ProbeRequest extends DueRequest {
  /** For this long, a delivery that has had an attempt may not be the probe. */
  readonly retryWaitMs: number;
}

export function isProbe(request: DueRequest): request is ProbeRequest {
  return "retryWaitMs" in request;
}

/** SQL: the due deliveries of a subscription that have had no attempt, newest first. */
export function unattempted(key: string): string {
  return `from delivery.delivery where subscription = ${key} and due_at between ${dueFrom(key)} and now() and state = 'PENDING'
    order by due_at desc, position desc`;
}

// Of the newest 2,000 deliveries without an attempt, finds the newest that need not wait for its order key.
// If they all must wait, it finds the oldest, so that a read from there leads to parking them all.
const NEWEST = `
select ${microsSql("due_at")} as time, position from (
  select id, due_at, position, ${IS_BLOCKED} as is_blocked, row_number() over () as nth
  from (select * ${unattempted("($1::int4[])[1]")} limit 2000) as delivery
) as newest
where id <> all($2::int8[]) order by is_blocked, case when is_blocked then -nth else nth end limit 1`;

/**
 * Reads the newest delivery that has had no attempt, because the others may be bad events. If there is none, it reads the
 * one that has been due longest. It changes nothing, not even where the next read starts.
 */
export async function readProbe(
  db: Pick<Tx, "query">,
  store: EventSource,
  { retryWaitMs, ...request }: ProbeRequest,
): Promise<DueBatch> {
  const { rows } = await db.query<{ time: string; position: string }>({
    text: NEWEST,
    values: [[request.key], encodeArray("int8", request.skip)],
  });
  const newest = rows[0] && { time: BigInt(rows[0].time), position: BigInt(rows[0].position) };
  const mustWait = newest === undefined && retryWaitMs > 0;
  const [batch] = await readDue(db, store, [{ ...request, from: newest ?? FRONT, limit: mustWait ? 0 : 1 }]);
  return { ...batch!, next: request.from, ...(mustWait && { nextDueMs: retryWaitMs }) };
}
