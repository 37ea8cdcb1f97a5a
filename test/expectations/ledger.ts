/** What has happened to a subscription with both expectations, and what Weir owes its user because of it. Times are in milliseconds. */
export interface Ledger {
  readonly withinMs: number;
  readonly everyMs: number;
  /** When it was created, or last resumed. */
  watchedSince: number;
  readonly events: Entry[];
  isPaused: boolean;
  isHeld: boolean;
}

/** An event that Weir has accepted. */
export interface Entry {
  readonly id: string;
  /** An alert is one of Weir's own events that matches the subscription's filter. */
  readonly kind: "created" | "paid" | "alert";
  readonly subject: string;
  readonly acceptedAt: number;
  storedAt?: number;
  isDismissed?: boolean;
}

/** All events of a history have the same source. */
const MAX_SKEW_MS = 5_000;

/** The time up to which storing has come. */
export function storedUntil({ events }: Ledger, now: number): number {
  return Math.min(
    now,
    ...events.filter(({ storedAt }) => storedAt === undefined).map(({ acceptedAt }) => acceptedAt),
  );
}

/** The findings that are owed: the ids of the overdue events, oldest first, and whether the subscription is silent. */
export function owed(ledger: Ledger, now: number): { overdue: string[]; isSilent: boolean } {
  const { withinMs, everyMs, watchedSince, events, isPaused, isHeld } = ledger;
  if (isPaused || isHeld) return { overdue: [], isSilent: false };
  const until = storedUntil(ledger, now);
  const stored = events.filter(({ storedAt }) => storedAt !== undefined);
  const created = stored.filter(({ kind }) => kind === "created");
  const isPaid = ({ subject, acceptedAt }: Entry): boolean =>
    stored.some(
      (each) =>
        each.kind === "paid" && each.subject === subject && each.acceptedAt >= acceptedAt - MAX_SKEW_MS,
    );
  const overdue = created.filter(
    (each) =>
      Math.max(each.acceptedAt + withinMs, each.storedAt!) < until && !each.isDismissed && !isPaid(each),
  );
  const quietSince = Math.max(watchedSince, ...created.map(({ acceptedAt }) => acceptedAt));
  return { overdue: overdue.map(({ id }) => id), isSilent: quietSince + everyMs < until };
}
