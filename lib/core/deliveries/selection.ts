import { type DeliveryState } from "./delivery.ts";

/** See DeliverySelection in proto/weir/v1/delivery.proto. Recoveries store it, so it must survive JSON. */
export interface DeliverySelection {
  readonly error?: string | undefined;
  readonly consumer?: string | undefined;
  readonly consumerVersion?: string | undefined;
  /** Microseconds since 1970, in decimal. */
  readonly finishedSince?: string | undefined;
  readonly finishedUntil?: string | undefined;
}

/** The states of the deliveries that have an error group. */
export const FAILING_STATES: readonly DeliveryState[] = ["RETRYING", "FAILED"];

/** The states that a selected delivery can have, with the most pressing first. */
export function selectableStates({
  error,
  finishedSince,
  finishedUntil,
}: DeliverySelection): readonly DeliveryState[] {
  const states: readonly DeliveryState[] =
    error === undefined ? [...FAILING_STATES, "DELIVERED", "CANCELLED", "COALESCED"] : FAILING_STATES;
  return (finishedSince ?? finishedUntil) === undefined
    ? states
    : states.filter((state) => state !== "RETRYING");
}
