// Decides when a finding is announced as opened, and when as resolved. Times are milliseconds since 1970.

/** What is published of a finding. */
export interface PublishedFinding {
  readonly code: string;
  readonly severity: string;
  readonly resource: string;
  readonly title: string;
  readonly detail: string;
}

/** What one server found, by the name of the check. A check that could not run is missing. */
export interface Observation {
  readonly server: string;
  readonly findings: ReadonlyMap<string, readonly PublishedFinding[]>;
  /** The resources that may have findings which a check left out or could not see. Those are not resolved. */
  readonly omitted: ReadonlyMap<string, ReadonlySet<string>>;
}

/** A finding that is waiting to be announced, is open, or was resolved within the last hour. It is stored as JSON. */
export interface TrackedFinding {
  readonly finding: PublishedFinding;
  readonly check: string;
  readonly seenBy: string;
  readonly seenAt: number;
  readonly isPresent: boolean;
  /** When `isPresent` last changed. */
  readonly since: number;
  /** How many events it has had. An odd number means that it is open. */
  readonly announcements: number;
  readonly announcedAt: number;
}

/** A `weir.problem.*` event to publish. */
export interface Announcement {
  readonly kind: "opened" | "resolved";
  readonly finding: PublishedFinding;
}

const LASTING_MS = 60_000;
/** A server that has not seen a finding again within this time has probably stopped. */
const STALE_MS = 120_000;
const HOUR_MS = 3_600_000;
/** One cause can affect hundreds of resources. */
const MAX_PER_CODE_AND_HOUR = 10;

/** Applies an observation. Returns what to remember, and what to announce now. */
export function track(
  before: readonly TrackedFinding[],
  { server, findings, omitted }: Observation,
  now: number,
): { readonly tracked: readonly TrackedFinding[]; readonly announcements: readonly Announcement[] } {
  const tracked = new Map(before.map((each) => [keyOf(each.finding), each]));
  const announcements: Announcement[] = [];
  const isRecent = (each: TrackedFinding): boolean => now - each.announcedAt < HOUR_MS;
  const isStale = (each: TrackedFinding): boolean => now - each.seenAt > STALE_MS;

  function announce(each: TrackedFinding): TrackedFinding {
    announcements.push({ kind: isOpen(each) ? "resolved" : "opened", finding: each.finding });
    return { ...each, announcements: each.announcements + 1, announcedAt: now };
  }

  function isFlood({ code, resource }: PublishedFinding): boolean {
    const others = [...tracked.values()].filter(
      (each) => each.finding.code === code && each.finding.resource !== resource && isRecent(each),
    );
    return others.length >= MAX_PER_CODE_AND_HOUR;
  }

  function whenPresent(
    old: TrackedFinding | undefined,
    finding: PublishedFinding,
    check: string,
  ): TrackedFinding {
    const since = old?.isPresent && !isStale(old) ? old.since : now;
    const seen = { finding, check, seenBy: server, seenAt: now, isPresent: true, since };
    const next = { announcements: 0, announcedAt: 0, ...old, ...seen };
    return isOpen(next) || now - since < LASTING_MS || isFlood(finding) ? next : announce(next);
  }

  function whenAbsent(old: TrackedFinding): TrackedFinding {
    // Some findings concern only one server, such as one that cannot reach Kafka.
    if (old.isPresent)
      return old.seenBy === server || isStale(old) ? { ...old, isPresent: false, since: now } : old;
    // Doubling for each return quiets a finding that comes and goes, even if its own events cause that.
    const waitMs = LASTING_MS * 2 ** Math.floor(old.announcements / 2);
    return isOpen(old) && now - old.since >= waitMs ? announce(old) : old;
  }

  const absent = new Map(tracked);
  for (const [check, found] of findings) {
    for (const finding of found) {
      const key = keyOf(finding);
      tracked.set(key, whenPresent(tracked.get(key), finding, check));
      absent.delete(key);
    }
  }
  for (const [key, old] of absent)
    if (findings.has(old.check) && !omitted.get(old.check)?.has(old.finding.resource))
      tracked.set(key, whenAbsent(old));
  return {
    tracked: [...tracked.values()].filter((each) => each.isPresent || isOpen(each) || isRecent(each)),
    announcements,
  };
}

function keyOf({ code, resource }: PublishedFinding): string {
  return `${code} ${resource}`;
}

function isOpen({ announcements }: TrackedFinding): boolean {
  return announcements % 2 === 1;
}
