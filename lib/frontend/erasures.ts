import { type Erasure, ErasureState } from "#gen/weir/admin/v1/erasure_pb.ts";

export { HOW_TO_FINISH } from "#core/erasures/deliveries.ts";

/** Whether an erasure ended with an error before it erased anything, so that its counts say nothing about what matches. */
export function wasRefused({ state, error, counts }: Erasure): boolean {
  const hasBegun = Boolean(counts?.examinedEvents || counts?.events || counts?.deadLetters);
  return state === ErasureState.CANCELLED && error !== "" && !hasBegun;
}
