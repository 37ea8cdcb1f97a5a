import { HOUR_MS } from "../time-units.ts";
import { isSummary, summarizeFloods } from "./floods.ts";
import {
  type Announcement,
  flapsOf,
  isUnresolved,
  keyOf,
  type PublishedFinding,
  stateOf,
  storedState,
  subjectOf,
  type TrackedFinding,
  type Tracking,
} from "./state.ts";

// This folder decides which alerts to send, so that the last message about each resource is true. It does no I/O:
// server/alerts/watch.ts supplies what the status checks have found, and lib/postgres/alerts/tracking.ts stores the
// result. Times are milliseconds since 1970.
//
// An "observation" is what one server found in one round of checks. `track` applies it to the findings that are
// remembered from earlier rounds (state.ts), in three steps:
//
// - `observe` notes which findings are present, and since when.
// - `decide` announces the changes that have lasted long enough, for one resource at a time.
// - `summarizeFloods` replaces many announcements that have the same code with one summary (floods.ts).
//
// A worker later publishes each announcement as an event (event.ts).
//
// For example, a subscription starts to fail at 12:00, and is repaired at 12:10. Its finding is pending until 12:01, open
// until 12:11, and then resolved. If it fails again within an hour, it must be gone for two minutes to be resolved.

/** A problem or warning that a check has found. */
export interface ObservedFinding extends PublishedFinding {
  /** Higher is worse. It is compared only with earlier levels of the same finding. */
  readonly level: number;
  /** When its newest case began, if it counts cases such as overdue events. */
  readonly newestAt?: number | undefined;
}

/** What one server found. */
export interface Observation {
  readonly server: string;
  /** By the name of the check. */
  readonly findings: ReadonlyMap<string, readonly ObservedFinding[]>;
  /** The checks that ran and left nothing out. Only they show that a finding is gone. */
  readonly complete: ReadonlySet<string>;
}

/** How long bad news must last before it is announced. */
const LASTING_MS = 60_000;
/** A server that has not seen a finding again within this time has probably stopped. */
const STALE_MS = 120_000;
/** The shortest time from an announcement to the next announcement of new cases. */
const NEW_CASES_MS = 300_000;
/** The count of flaps at which good news waits longest, which is 64 minutes. */
const MAX_FLAPS = 6;

/** How the detail begins when an open finding is announced again. */
const WORSE = "This has become worse. ";
const NEW_CASES = "There are new cases since the last alert. ";
const STILL_OPEN = "This is still open. ";

/** Applies an observation. */
export function track(before: readonly TrackedFinding[], observation: Observation, now: number): Tracking {
  const seen = observe(
    before.filter((each) => !isSummary(each)),
    observation,
    now,
  );
  const bySubject = Map.groupBy(seen, ({ finding }) => subjectOf(finding));
  const decided = Array.from(bySubject.values(), (related) => decide(related, observation.complete, now));
  const { tracked, announcements } = summarizeFloods(
    before,
    {
      tracked: decided.flatMap((each) => each.tracked),
      announcements: decided.flatMap((each) => each.announcements),
    },
    now,
  );
  return {
    tracked: tracked.filter(
      (each) => each.isPresent || isUnresolved(each) || now - each.announcedAt < HOUR_MS,
    ),
    announcements,
  };
}

/** Notes which findings are present, and since when. */
function observe(
  before: readonly TrackedFinding[],
  { server, findings, complete }: Observation,
  now: number,
): TrackedFinding[] {
  const unseen = new Map(before.map((each) => [keyOf(each.finding), each]));
  const seen = new Map<string, TrackedFinding>();
  const isStale = ({ seenAt }: TrackedFinding): boolean => now - seenAt > STALE_MS;
  for (const [check, found] of findings) {
    for (const { level, newestAt, ...finding } of found) {
      const old = unseen.get(keyOf(finding));
      const { announcedLevel = level, level: oldLevel = level, levelSince = now } = old ?? {};
      const continues = old !== undefined && old.isPresent && !isStale(old);
      const isSameSide = Math.sign(level - announcedLevel) === Math.sign(oldLevel - announcedLevel);
      const sighting = {
        finding,
        check,
        seenBy: server,
        seenAt: now,
        isPresent: true,
        level,
        announcedLevel,
        newestAt,
        announcedNewestAt: old?.announcedNewestAt ?? newestAt,
      };
      const times = {
        since: continues ? old.since : now,
        levelSince: continues && isSameSide ? levelSince : now,
      };
      seen.set(keyOf(finding), {
        ...storedState("pending", 0),
        announcedAt: 0,
        ...old,
        ...sighting,
        ...times,
      });
    }
  }
  for (const key of seen.keys()) unseen.delete(key);

  function whenUnseen(old: TrackedFinding): TrackedFinding {
    if (!complete.has(old.check)) return old;
    // Some findings concern only one server, such as one that cannot reach Kafka.
    if (old.isPresent)
      return old.seenBy === server || isStale(old) ? { ...old, isPresent: false, since: now } : old;
    return isUnresolved(old) && now - old.since >= goodNewsDelay(old)
      ? { ...old, ...storedState("ended", flapsOf(old)) }
      : old;
  }
  return [...seen.values(), ...Array.from(unseen.values(), whenUnseen)];
}

/** Decides what to say about the findings of one subject. */
function decide(related: readonly TrackedFinding[], complete: ReadonlySet<string>, now: number): Tracking {
  const announcements: Announcement[] = [];
  const hasLasted = ({ isPresent, seenAt, since }: TrackedFinding): boolean =>
    isPresent && seenAt === now && now - since >= LASTING_MS;

  function announce(
    each: TrackedFinding,
    kind: Announcement["kind"],
    flaps: number,
    intro = "",
  ): TrackedFinding {
    announcements.push({ kind, finding: { ...each.finding, detail: intro + each.finding.detail } });
    const levels = { announcedLevel: each.level ?? 0, levelSince: now };
    const state = storedState(kind === "opened" ? "open" : "resolved", flaps);
    return { ...each, ...levels, ...state, announcedAt: now, announcedNewestAt: each.newestAt };
  }

  /** Announces a finding that is present, if it is new, has returned, has new cases, or has become worse or milder. */
  function announceChange(each: TrackedFinding): TrackedFinding {
    const { level = 0, announcedLevel = level, levelSince = now } = each;
    const state = stateOf(each);
    const flaps = flapsOf(each);
    const oneMoreFlap = Math.min(flaps + 1, MAX_FLAPS);
    if (state === "pending" || state === "resolved") return announce(each, "opened", flaps);
    if (state === "ended") return announce(each, "opened", oneMoreFlap);
    if (level > announcedLevel && now - levelSince >= LASTING_MS)
      return announce(each, "opened", flaps, WORSE);
    if (hasNewCasesDue(each, now)) return announce(each, "opened", flaps, NEW_CASES);
    if (level < announcedLevel && now - levelSince >= goodNewsDelay(each))
      return announce(each, "opened", oneMoreFlap, STILL_OPEN);
    return each;
  }

  // "Resolved" reads as "all is well", so the findings of a subject are resolved together.
  const isClear = related.every(
    (each) =>
      !each.isPresent && (!isUnresolved(each) || (stateOf(each) === "ended" && complete.has(each.check))),
  );
  const tracked = isClear
    ? related.map((each) => (isUnresolved(each) ? announce(each, "resolved", flapsOf(each) + 1) : each))
    : related.map((each) => (hasLasted(each) ? announceChange(each) : each));

  // "Disabled" must not remain the last message about a subscription that was resumed and still has failures.
  const lastAt = Math.max(...tracked.map(({ announcedAt }) => announcedAt));
  const isOutdated = tracked.some((each) => each.announcedAt === lastAt && stateOf(each) !== "open");
  const restate = (each: TrackedFinding): TrackedFinding =>
    hasLasted(each) ? announce(each, "opened", flapsOf(each), STILL_OPEN) : each;
  return { tracked: isOutdated ? tracked.map(restate) : tracked, announcements };
}

/** The wait grows with the finding's age, so that a steady stream of new cases ends up with one alert an hour. */
function hasNewCasesDue(tracked: TrackedFinding, now: number): boolean {
  const { newestAt = 0, announcedNewestAt = 0, announcedAt, since } = tracked;
  const waitMs = Math.min(Math.max(announcedAt - since, NEW_CASES_MS), HOUR_MS);
  return newestAt > announcedNewestAt && now - announcedAt >= waitMs;
}

/** How long good news must last. Doubling for each flap quiets a finding that comes and goes, even if its own events cause that. */
function goodNewsDelay(tracked: TrackedFinding): number {
  return LASTING_MS * 2 ** Math.min(flapsOf(tracked), MAX_FLAPS);
}
