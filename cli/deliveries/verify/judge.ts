import { timestampMs } from "@bufbuild/protobuf/wkt";

import { type Delivery, DeliveryState } from "../../../sdk/index.ts";
import { nameOf } from "../../command/layout.ts";
import { earliestEffectMs, mayHaveMatched } from "./doubts.ts";
import { type Evidence } from "./evidence.ts";

/** What became of a delivery. Those with a reason are listed. */
export type Verdict =
  | { readonly outcome: "verified" | "skipped" }
  | { readonly outcome: "missing" | "duplicated" | "unknown" | "undelivered"; readonly reason: string };

/** What applies to all deliveries of a run. */
export interface Circumstances {
  readonly filter: string;
  /** Whether a second effect is a mistake. */
  readonly exactlyOne: boolean;
  /** The effect of a delivery that ended after this time may still be on its way. */
  readonly settledMs: number;
  /** Says why an effect that was not found may exist all the same, if there is such a reason. */
  findDoubt(this: void, delivery: Delivery): Promise<string | undefined>;
}

/**
 * A delivery is verified only if a stored effect names its event, and can mean no other.
 *
 * @param findKeptSince gives the time before which effects may have expired, in milliseconds since 1970.
 */
export async function judge(
  { delivery, event, isSelected, namesakes, effects }: Evidence,
  { filter, exactlyOne, settledMs, findDoubt }: Circumstances,
  findKeptSince: () => Promise<number>,
): Promise<Verdict> {
  const mayBeSelected = isSelected || event === undefined || mayHaveMatched(event, filter);
  if (!mayBeSelected || delivery.state === DeliveryState.COALESCED) return { outcome: "skipped" };
  if (delivery.state !== DeliveryState.DELIVERED)
    return { outcome: "undelivered", reason: `Its state is ${nameOf(DeliveryState, delivery.state)}.` };
  if (event === undefined) return unknown("Its event has expired.");
  const possible = effects.id + effects.sourceAndId;
  const certain =
    (namesakes.id === 1 ? effects.id : 0) + (namesakes.sourceAndId === 1 ? effects.sourceAndId : 0);
  if (exactlyOne && certain > 1)
    return { outcome: "duplicated", reason: `It led to ${certain} expected events.` };
  if (certain > 0 && !exactlyOne) return { outcome: "verified" };
  const mayHaveExpired = earliestEffectMs(delivery) < (await findKeptSince());
  if (certain === 1 && possible === 1)
    return mayHaveExpired ? unknown("A second effect may have expired.") : { outcome: "verified" };
  if (possible > 0)
    return unknown("Several events have this id, and the effect does not say which one caused it.");
  if (event.eraseTime !== undefined)
    return unknown("Its event was erased, perhaps together with its effect.");
  if (timestampMs(delivery.endTime!) > settledMs) return unknown("It was delivered too recently to tell.");
  if (mayHaveExpired) return unknown("Its effect may have expired.");
  const doubt = await findDoubt(delivery);
  return doubt === undefined
    ? { outcome: "missing", reason: "It led to no expected event." }
    : unknown(doubt);
}

function unknown(reason: string): Verdict {
  return { outcome: "unknown", reason };
}
