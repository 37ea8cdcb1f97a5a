import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { type Database } from "#postgres/db/pool.ts";
import { hasAllSteps } from "#postgres/recoveries/cancellation-steps.ts";
import { getRecovery, type RecoveryRange } from "#postgres/recoveries/store.ts";
import { type SubscriptionRow } from "#postgres/subscriptions/queue.ts";

import { invalidField } from "../rpc/errors.ts";
import { formatTime } from "../status/problem.ts";
import { failedPrecondition } from "../subscriptions/errors.ts";
import { type RecoveryRequest } from "./requests.ts";

/**
 * Returns the range of a request. If that undoes one cancellation, it starts when the cancellation did.
 *
 * @throws ConnectError if the subscription has no such cancellation, or Weir does not know what it cancelled.
 */
export async function resolveRange(
  db: Database,
  { key }: SubscriptionRow,
  { ref, range }: RecoveryRequest,
): Promise<RecoveryRange> {
  if (!range.undoes) return range;
  const found = await getRecovery(db, {
    subscription: ref.id,
    id: range.undoes,
    restriction: ref.restriction,
  });
  if (found?.mode !== "CANCEL" || found.subscription !== key)
    throw invalidField(
      "cancellation",
      "INVALID_REQUEST",
      "The subscription has no cancellation with this name.",
    );
  if (await hasAllSteps(db, found.id)) return { ...range, since: found.startedAt };
  // A time is written in milliseconds, which must not cut off the last step.
  const until = found.endedAt === null ? "" : ` --until ${formatTime(found.endedAt + 1_000n)}`;
  throw failedPrecondition(
    "CANCELLATION_NOT_RECORDED",
    `An older version of Weir ran this cancellation, and did not record what it cancelled. To queue all that was cancelled while it ran, run: weir deliveries recover ${formatSubscriptionName(ref.id)} --mode undo-cancel --failed-since ${formatTime(found.startedAt)}${until}`,
  );
}

/** Says how many deliveries the undo of a whole cancellation leaves out, given that it restores `restored`. */
export async function warnOfPartialUndo(
  db: Database,
  { id: subscription, restriction }: RecoveryRequest["ref"],
  { undoes, filter }: RecoveryRange,
  restored: bigint,
): Promise<string[]> {
  if (!undoes || filter !== "") return [];
  const { cancelled = 0n } = (await getRecovery(db, { subscription, id: undoes, restriction })) ?? {};
  if (cancelled <= restored) return [];
  const leftOut = (cancelled - restored).toLocaleString("en-US");
  const all = cancelled.toLocaleString("en-US");
  return [
    `The undo leaves out ${leftOut} of the ${all} cancelled deliveries. Those were retried since, or can no longer be sent, for example because their events were erased or have expired.`,
  ];
}
