// One cause can affect hundreds of resources. Their alerts become one summary, which has their code and no resource.

import {
  type Announcement,
  isUnresolved,
  keyOf,
  type PublishedFinding,
  storedState,
  type TrackedFinding,
  type Tracking,
} from "./state.ts";

/** It is a flood if more findings of one code than this are new within the window. */
const MAX_SEPARATE = 10;
const WINDOW_MS = 300_000;
/** More would not fit into a chat message. */
const MAX_NAMED = 10;
/** Marks a summary. No check has this name. */
const SUMMARY_CHECK = "summary";

/** Whether it stands for a flood of other findings. */
export function isSummary({ check }: TrackedFinding): boolean {
  return check === SUMMARY_CHECK;
}

/**
 * Replaces each flood of announcements with a summary, and keeps the open summaries up to date. It delays no bad news.
 *
 * @param before the previous state, with its summaries.
 * @param next the new state without summaries, and an announcement for each finding that has changed.
 */
export function summarizeFloods(before: readonly TrackedFinding[], next: Tracking, now: number): Tracking {
  // A finding that has had an event of its own gets all later ones too, because programs pair them.
  const separate = new Set(
    before
      .filter((each) => isUnresolved(each) && each.summarizedAt !== each.announcedAt)
      .map(({ finding }) => keyOf(finding)),
  );
  const due = new Map(next.announcements.map((each) => [keyOf(each.finding), each]));
  const [tracked, summaries]: [TrackedFinding[], Announcement[]] = [[], []];
  const byCode = Map.groupBy([...next.tracked, ...before.filter(isSummary)], ({ finding }) => finding.code);
  for (const group of byCode.values()) {
    const alike = group.filter((each) => !isSummary(each));
    const changed = alike.filter(({ finding }) => due.has(keyOf(finding)) && !separate.has(keyOf(finding)));
    const opened = changed.filter(isUnresolved);
    const recent = alike.filter((each) =>
      isUnresolved(each) ? now - each.announcedAt < WINDOW_MS : each.isPresent,
    );
    const flood = new Set(opened.length > 1 && recent.length > MAX_SEPARATE ? opened : []);
    for (const each of changed) if (flood.has(each) || !isUnresolved(each)) due.delete(keyOf(each.finding));

    const marked = alike.map((each): TrackedFinding => {
      if (flood.has(each)) return { ...each, isInSummary: true, summarizedAt: now };
      return each.isInSummary && !isUnresolved(each) ? { ...each, isInSummary: false } : each;
    });
    const members = marked.filter(({ isInSummary }) => isInSummary).map(({ finding }) => finding);
    const news = Array.from(flood, ({ finding }) => finding);
    const summary = updateSummary(group.find(isSummary), members, news, now);
    tracked.push(...marked, ...summary.tracked);
    summaries.push(...summary.announcements);
  }
  return { tracked, announcements: [...summaries, ...due.values()] };
}

/** @param news the members that have just opened or changed. */
function updateSummary(
  old: TrackedFinding | undefined,
  members: readonly PublishedFinding[],
  news: readonly PublishedFinding[],
  now: number,
): Tracking {
  if (members.length === 0)
    return {
      tracked: [],
      announcements: old ? [{ kind: "resolved", finding: { ...old.finding, resources: [] } }] : [],
    };
  // Resources recover one by one, which must not become a second flood.
  if (
    old &&
    news.length === 0 &&
    (members.length === old.finding.resources!.length || now - old.announcedAt < WINDOW_MS)
  )
    return { tracked: [old], announcements: [] };
  const finding = describeFlood(members, news);
  const times = { seenAt: now, since: now, announcedAt: now };
  return {
    tracked: [
      { finding, check: SUMMARY_CHECK, seenBy: "", isPresent: true, ...storedState("open", 0), ...times },
    ],
    announcements: [{ kind: "opened", finding }],
  };
}

function describeFlood(
  members: readonly PublishedFinding[],
  news: readonly PublishedFinding[],
): PublishedFinding {
  const { code, severity } =
    members.find((each) => each.severity === "FINDING_SEVERITY_PROBLEM") ?? members[0]!;
  const resources = members.map(({ resource }) => resource);
  // An older member's title may be outdated, because its resource can have another finding by now.
  const named = (news.length > 0 ? news.map(({ title }) => title) : resources).slice(0, MAX_NAMED);
  if (members.length > named.length) named.push(`and ${members.length - named.length} more`);
  return {
    code,
    severity,
    resource: "",
    title: members.length === 1 ? "1 resource needs attention" : `${members.length} resources need attention`,
    detail: `${news.length > 0 ? "" : "Some have recovered. These have not: "}${named.join("; ")}. To see what to do, run: weir status`,
    resources,
  };
}
