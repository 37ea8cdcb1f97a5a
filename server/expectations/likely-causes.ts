import { mayMatch } from "#core/filter/may-match.ts";
import { nodeTest } from "#core/filter/nodes.ts";
import { parseStoredFilter } from "#core/filter/parse.ts";
import { createGlob } from "#core/filter/strings.ts";
import { eventSourceOf, sourceName } from "#core/sources/name.ts";

import { type StatusFinding } from "../status/finding.ts";

/** By the code of a finding that can keep any event from being stored, what it says about its resource. */
const CAUSES: Readonly<Record<string, (resource: string) => string>> = {
  OUTBOX_NOT_RELAYED: (outbox) => `${outbox} is not being relayed`,
  OUTBOX_LATE: (outbox) => `${outbox} has old entries that are not published yet`,
  OUTBOX_POISONED: (outbox) => `${outbox} has poisoned entries`,
  OUTBOX_EVENTS_LOST: (outbox) => `events of ${outbox} were lost`,
  EVENTS_MAY_BE_LOST: () => "the event log may have lost events",
  DEAD_LETTERS_UNRESOLVED: () => "there are unresolved dead letters",
};

const MAX_CAUSES = 5;

/**
 * Adds to each finding about missing events the trouble that could explain it. Nothing is suppressed, because Weir cannot tell
 * whether a rejected request or a dead letter is an event that is missing.
 *
 * @param rejectingSources the ids of the sources that seem to reject their providers' requests.
 */
export function withLikelyCauses(
  byCheck: ReadonlyMap<string, readonly StatusFinding[]>,
  rejectingSources: readonly string[],
): ReadonlyMap<string, readonly StatusFinding[]> {
  const found = [...byCheck.values()].flat().flatMap(({ code, resource }) => CAUSES[code]?.(resource) ?? []);

  function explain(finding: StatusFinding): StatusFinding {
    const { missingFilter } = finding;
    if (missingFilter === undefined) return finding;
    const sources = rejectingSources.filter((id) => mayComeFrom(missingFilter, id));
    const causes = [...sources.map((id) => `${sourceName(id)} rejects requests`), ...new Set(found)];
    if (causes.length === 0) return finding;
    const label = causes.length === 1 ? "A likely cause" : "Likely causes";
    return { ...finding, message: `${finding.message} ${label}: ${causes.slice(0, MAX_CAUSES).join("; ")}.` };
  }

  return new Map(Array.from(byCheck, ([check, findings]) => [check, findings.map(explain)]));
}

/** Whether a filter can match the events of a source. Anyone can make a source reject, so it must not be blamed for all others. */
function mayComeFrom(filter: string, id: string): boolean {
  const known: Readonly<Record<string, string>> = { source: eventSourceOf(id), principal: sourceName(id) };
  const parsed = parseStoredFilter(filter);
  return mayMatch(parsed.ok ? parsed.value : undefined, (condition) => {
    if (condition.kind !== "compare" && condition.kind !== "glob") return undefined;
    const text = condition.field.kind === "string" ? known[condition.field.name] : undefined;
    if (text === undefined) return undefined;
    return condition.kind === "glob"
      ? createGlob(condition.runs)(text)
      : nodeTest(condition.op, condition.value)(text);
  });
}
