// What alerts remember between observations. Times are milliseconds since 1970.

/** What is published of a finding. */
export interface PublishedFinding {
  readonly code: string;
  readonly severity: string;
  readonly resource: string;
  readonly title: string;
  readonly detail: string;
  /** Only in a summary: those of its resources that are not clear yet. */
  readonly resources?: readonly string[];
}

/**
 * A finding that is waiting to be announced, is open, or was resolved within the last hour. It is stored as JSON.
 * The previous release shares it during an upgrade, so the fields must keep their names and meanings.
 */
export interface TrackedFinding {
  readonly finding: PublishedFinding;
  /** The name of the status check that finds it. */
  readonly check: string;
  /** Which server saw it last, and when. */
  readonly seenBy: string;
  readonly seenAt: number;
  /** The check still finds it. Its {@link AlertState} follows this after a delay. */
  readonly isPresent: boolean;
  /** When `isPresent` last changed. */
  readonly since: number;
  /** Whether it is open, and its count of flaps. Read it with {@link stateOf} and {@link flapsOf}, and write it with {@link storedState}. */
  readonly announcements: number;
  readonly announcedAt: number;
  /** How bad it was when it was last seen, and when it was last announced. */
  readonly level?: number;
  readonly announcedLevel?: number;
  /** Since when `level` has been above, at or below `announcedLevel`. */
  readonly levelSince?: number;
  /** When its newest case began, and the newest case that an announcement has covered. */
  readonly newestAt?: number | undefined;
  readonly announcedNewestAt?: number | undefined;
  /** It is over, and is still open only because its resource has another finding. */
  readonly hasEnded?: boolean;
  /** The summary of its code stays open until this finding is resolved. */
  readonly isInSummary?: boolean;
  /** Equals `announcedAt` while only summaries have announced it. */
  readonly summarizedAt?: number;
}

/** A `weir.problem.*` event to publish. A finding that changes is "opened" again. */
export interface Announcement {
  readonly kind: "opened" | "resolved";
  readonly finding: PublishedFinding;
}

/** What to remember, and what to announce now. */
export interface Tracking {
  readonly tracked: readonly TrackedFinding[];
  readonly announcements: readonly Announcement[];
}

/** Identifies a finding for as long as it lasts. */
export function keyOf({ code, resource }: PublishedFinding): string {
  return `${code} ${resource}`;
}

/** What a finding is about. Findings about the whole installation are independent of each other. */
export function subjectOf({ code, resource }: PublishedFinding): string {
  return resource || code;
}

/**
 * What people have been told about a finding. It passes through these in order, and is open again if it returns.
 *
 * - `pending`: it has not lasted long enough to be announced.
 * - `open`: it has been announced.
 * - `ended`: it is gone, but is not resolved until its resource has no other finding.
 * - `resolved`: its end has been announced. It is remembered for an hour, in case it returns.
 */
export type AlertState = "pending" | "open" | "ended" | "resolved";

/** The stored form of a state. `announcements` is twice the count of flaps, plus one while the finding is open or ended. */
export function storedState(state: AlertState, flaps: number): { announcements: number; hasEnded: boolean } {
  return {
    announcements: 2 * flaps + Number(state === "open" || state === "ended"),
    hasEnded: state === "ended",
  };
}

/** Reads the state that {@link storedState} wrote. */
export function stateOf({ announcements, hasEnded }: TrackedFinding): AlertState {
  if (announcements === 0) return "pending";
  if (announcements % 2 === 0) return "resolved";
  return hasEnded ? "ended" : "open";
}

/** How often it has gone away or become milder. Each such flap makes the next good news about it wait longer. */
export function flapsOf({ announcements }: TrackedFinding): number {
  return Math.floor(announcements / 2);
}

/** Whether it has been announced, and not yet resolved. */
export function isUnresolved(tracked: TrackedFinding): boolean {
  const state = stateOf(tracked);
  return state === "open" || state === "ended";
}
