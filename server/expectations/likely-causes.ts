import { type Finding } from "../status/finding.ts";

/** By the code of a finding that can keep an event from being stored, what it says about its resource. */
const CAUSES: Readonly<Record<string, (resource: string) => string>> = {
  SOURCE_ONLY_REJECTS: (source) => `${source} only rejects requests`,
  OUTBOX_NOT_RELAYED: (outbox) => `${outbox} is not being relayed`,
  OUTBOX_LATE: (outbox) => `${outbox} has old entries that are not published yet`,
  OUTBOX_POISONED: (outbox) => `${outbox} has poisoned entries`,
  OUTBOX_EVENTS_LOST: (outbox) => `events of ${outbox} were lost`,
  EVENTS_MAY_BE_LOST: () => "the event log may have lost events",
  DEAD_LETTERS_UNRESOLVED: () => "there are unresolved dead letters",
};

const MAX_CAUSES = 5;

/**
 * Adds to each finding about a missing event the other findings that could explain it. Nothing is suppressed, because Weir cannot
 * tell whether a rejected request or a dead letter is the event that is missing.
 */
export function withLikelyCauses(
  byCheck: ReadonlyMap<string, readonly Finding[]>,
): ReadonlyMap<string, readonly Finding[]> {
  const found = [...byCheck.values()].flat().flatMap(({ code, resource }) => CAUSES[code]?.(resource) ?? []);
  const causes = [...new Set(found)].slice(0, MAX_CAUSES);
  if (causes.length === 0) return byCheck;
  const sentence = `${causes.length === 1 ? "A likely cause" : "Likely causes"}: ${causes.join("; ")}.`;
  const explain = (finding: Finding): Finding =>
    finding.withCause === undefined ? finding : { ...finding, detail: finding.withCause(sentence) };
  return new Map(Array.from(byCheck, ([check, findings]) => [check, findings.map(explain)]));
}
