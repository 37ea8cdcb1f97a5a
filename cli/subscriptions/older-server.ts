import { type Subscription } from "../../sdk/deliveries.ts";
import { ignoresTimes, type RequestedTimes, TIMES_NEED_UPGRADE } from "../../sdk/deliveries/older-server.ts";
import { weirErrorOf } from "../../sdk/index.ts";
import { UsageError } from "../command/usage-error.ts";

/** Throws a UsageError if a creation's dry run lacks the delay or the start time, because the server would ignore it. */
export function checkTimesAccepted(request: RequestedTimes, validated: Subscription): void {
  if (ignoresTimes(request, validated)) throw new UsageError(TIMES_NEED_UPGRADE);
}

/** Rethrows the error of an update, with a clearer message if the server does not know delays. */
export function explainUnknownDelay(error: unknown): never {
  const isUnknown = weirErrorOf(error)?.violations.some(
    ({ field, description }) => field.startsWith("update_mask") && description.includes('"delay"'),
  );
  throw isUnknown ? new UsageError(TIMES_NEED_UPGRADE) : error;
}
