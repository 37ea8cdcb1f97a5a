import { useRef } from "react";

import { dropLimitOf, NO_DROP_LIMIT, type ShownCount } from "#frontend/deliveries/drops.ts";
import { weirErrorOf } from "#sdk/index.ts";

/**
 * Returns a function that makes a call which may drop no more deliveries than the user was shown. After a refusal, the next call has
 * no limit, because a busy subscription would outgrow every new count.
 *
 * @param change identifies what the user is asking for. A refusal lifts the limit only for the same change.
 */
export function useDropLimit(change = "") {
  const refused = useRef<string>(undefined);
  return async function withDropLimit<Result>(
    shown: ShownCount | undefined,
    call: (maxDroppedDeliveries: number) => Promise<Result>,
  ): Promise<Result> {
    const limit = shown === undefined ? 0 : dropLimitOf(shown);
    try {
      return await call(refused.current === change ? NO_DROP_LIMIT : limit);
    } catch (error) {
      const failure = weirErrorOf(error);
      if (failure?.reason !== "TOO_MANY_DROPPED_DELIVERIES") throw error;
      refused.current = change;
      throw new Error(`${failure.metadata["summary"]} To go ahead however many there are, try again.`);
    }
  };
}
