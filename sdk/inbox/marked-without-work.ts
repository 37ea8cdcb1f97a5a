import type { ReturnedFailure } from "../deliveries/returned.ts";
import { queryText, type Statement } from "../outbox-transaction.ts";
import { pause, within } from "../waits.ts";
import { queryAfterEnd } from "./query-after-end.ts";
import { type Mark, type RunningHandler, SHARED_CONNECTION, trackHandler } from "./running-handlers.ts";
import { OUTCOMES } from "./shared-sql.ts";

// A handler with a transaction of its own can commit its marks and still not do the work, because libraries commit when their
// callback returns, even if it returns an error. The next attempt would skip the event, in whichever process it runs.

/** The longest wait for PostgreSQL to say what has become of a transaction. */
const OUTCOME_WAIT_MS = 5_000;
const POLL_MS = 250;
const ADVICE = "Throw inside a transaction, or use the option inbox.";
const COMMITTED = `the handler committed its mark, but returned a failure or called fail. ${ADVICE}`;
const UNKNOWN = `the handler returned a failure or called fail, and PostgreSQL did not confirm that its mark was rolled back. ${ADVICE}`;

/**
 * Returns the events that must not be retried after this call of a handler, each with the reason. It queries only after a
 * failure. `failed` has the events that were failed by name, and `unacknowledged` also those that must wait for them.
 * `callAgain` calls the handler with some of its events, for a library that answers only in an open transaction.
 */
export async function findMarkedWithoutWork(
  { events, marks, sharing, inboxName }: RunningHandler,
  failed: readonly object[],
  unacknowledged: readonly object[],
  returned: ReturnedFailure | undefined,
  callAgain: (events: readonly object[]) => Promise<unknown>,
): Promise<Map<object, string>> {
  const marksOf = (chosen: readonly object[]): Mark[] => chosen.flatMap((event) => marks.get(event) ?? []);
  const idsOf = (chosen: readonly object[]): Set<string> =>
    new Set(marksOf(chosen).map(({ markedIn }) => markedIn));
  const [allIds, failedIds] = [idsOf(events), idsOf(failed)];
  // An error that is thrown in an event's own transaction rolls that back, so only one that several events share can hide it.
  const isShared = allIds.size === 1 && events.length > 1 && marks.size === events.length;
  const hasReturned = returned !== undefined && (!returned.wasThrown || isShared);
  const isDisturbed = sharing === "disturbed";
  const asked = hasReturned || isDisturbed ? events : failed;
  const outcomes = await askForOutcomes(marksOf(asked), !inboxName);
  const unknown = asked.filter((event) => marksOf([event]).some(({ markedIn }) => !outcomes.has(markedIn)));
  if (unknown.length > 0 && !inboxName) {
    const borrow: RunningHandler["borrow"] = async (tx) =>
      addOutcomes(outcomes, await queryText(tx, outcomesStatement(marksOf(unknown)), "markHandled"));
    const lender = { events: unknown, inboxName, marks: new Map(), borrow };
    await trackHandler(lender, () => callAgain(unknown)).catch(() => {});
  }

  // A rollback explains the failure, and the work of the other transactions is then done.
  const doubtsAll = isDisturbed || (hasReturned && ![...outcomes.values()].includes("aborted"));
  const mistakes = new Map<object, string>();
  for (const event of doubtsAll ? events : unacknowledged)
    for (const id of idsOf([event])) {
      if (!doubtsAll && !failedIds.has(id)) continue;
      const outcome = outcomes.get(id);
      if (outcome === "committed") mistakes.set(event, isDisturbed ? SHARED_CONNECTION : COMMITTED);
      // An inbox's own transaction is still open, and will roll back.
      else if (outcome !== "aborted" && !inboxName) mistakes.set(event, UNKNOWN);
    }
  return mistakes;
}

/** Returns the outcomes by `markedIn`. One is missing if PostgreSQL does not say. */
async function askForOutcomes(marks: readonly Mark[], waitsForEnd: boolean): Promise<Map<string, string>> {
  const outcomes = new Map<string, string>();
  const deadline = performance.now() + OUTCOME_WAIT_MS;
  const remaining = (): number => deadline - performance.now();
  // One server answers for all of its transactions, so a second question is needed only for a second database.
  for (const [id, tx] of new Map(marks.map((mark) => [mark.markedIn, mark.tx])))
    while (remaining() > 0 && (!outcomes.has(id) || (waitsForEnd && outcomes.get(id) === "in progress"))) {
      if (outcomes.has(id)) await pause(POLL_MS);
      const asking = queryAfterEnd(tx, outcomesStatement(marks), OUTCOME_WAIT_MS);
      const answer = await within(remaining(), asking).catch(() => {});
      if (!answer) return outcomes;
      addOutcomes(outcomes, answer);
      if (!outcomes.has(id)) break;
    }
  return outcomes;
}

function outcomesStatement(marks: readonly Mark[]): Statement {
  return { text: OUTCOMES, values: [JSON.stringify([...new Set(marks.map(({ markedIn }) => markedIn))])] };
}

function addOutcomes(outcomes: Map<string, string>, answer: string): void {
  for (const [id, outcome] of Object.entries(JSON.parse(answer) as Record<string, string | null>))
    if (outcome) outcomes.set(id, outcome);
}
