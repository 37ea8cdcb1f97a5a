import { timeIs } from "#core/filter/time-bounds.ts";
import { type Filter } from "#core/filter/tree.ts";
import { cursorOf, cutAt } from "#core/store/search.ts";
import { withinStep } from "#core/store/steps.ts";
import { type EventStore } from "#core/store/store.ts";
import { type ListedKey } from "#core/store/writer.ts";
import { ALL_EVENTS, type TenantVisibility } from "#core/tenants/visibility.ts";

import { type Tx } from "../db/tx.ts";
import { SMALL_STEP_ROWS, STEP_ROWS } from "./events.ts";
import { type RecoveryRange } from "./store.ts";

/** The sort key of the last row read; null before the first page. */
export type PlanCursor = readonly string[] | null;

/** The events of one step of a plan. There may be none although more follow. */
export interface Listed {
  readonly keys: readonly ListedKey[];
  /** Where the next step starts; undefined after the last. */
  readonly next: PlanCursor | undefined;
}

const SEARCH_BUDGET_MS = 1_000;
/** A recreated topic starts at offset 0 again, so several stored events can have the same position. This limits the lookup. */
const MAX_EVENTS_PER_POSITION = 100;

/** Lists the next events of a range. */
export async function listAllEvents(
  tx: Tx,
  store: EventStore<Tx>,
  { since, until }: RecoveryRange,
  cursor: PlanCursor,
): Promise<Listed> {
  const [time = since, source = "", eventId = ""] = cursor ?? [];
  const after = { occurredAt: BigInt(time), source, eventId };
  const rows = await store.listKeys(tx, { after, before: until ?? undefined }, STEP_ROWS);
  const keys = withinStep(rows);
  const last = rows.length === STEP_ROWS || keys.length < rows.length ? keys.at(-1) : undefined;
  return { keys, next: last && [String(last.occurredAt), last.source, last.eventId] };
}

/** Lists the next events of a range that a tenant sees. It searches, so that it need not read everyone else's. */
export async function listTenantEvents(
  store: EventStore<Tx>,
  visibility: TenantVisibility,
  { since, until }: RecoveryRange,
  cursor: PlanCursor,
): Promise<Listed> {
  const filter: Filter =
    until === null ? timeIs(">=", since) : { kind: "and", of: [timeIs(">=", since), timeIs("<", until)] };
  const after =
    cursor === null
      ? undefined
      : { occurredAt: BigInt(cursor[0]!), partition: Number(cursor[1]), offset: BigInt(cursor[2]!) };
  const query = {
    filter,
    now: 0,
    visibility,
    order: "time",
    after,
    size: SMALL_STEP_ROWS,
    budgetMs: SEARCH_BUDGET_MS,
  } as const;
  const { events, next } = await store.page(query);
  const step = events.slice(0, cutAt(events, withinStep(events).length));
  const last = step.length < events.length ? cursorOf(step.at(-1)!) : next?.after;

  // A search does not say when an event was stored.
  const positions = step.map(({ position }) => position);
  const records = await store.findAt(positions, positions.length * MAX_EVENTS_PER_POSITION, ALL_EVENTS);
  const keyOf = (time: bigint, { event }: (typeof step)[number]): string =>
    `${time}\0${event.source}\0${event.id}`;
  const storedTimes = new Map(
    records.map(({ eventTime, event, storedAt }) => [keyOf(eventTime, event), storedAt]),
  );
  const keys = step.flatMap((summary) => {
    const { occurredAt } = cursorOf(summary);
    const { event, dataSize } = summary;
    const storedAt = storedTimes.get(keyOf(occurredAt, summary));
    return storedAt === undefined
      ? []
      : { occurredAt, source: event.source, eventId: event.id, storedAt, dataSize };
  });
  return { keys, next: last && [last.occurredAt, last.partition, last.offset].map(String) };
}
