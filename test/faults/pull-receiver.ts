import { durationFromMs } from "@bufbuild/protobuf/wkt";

import { createWeirClient, type PlainEvent } from "../../sdk/index.ts";
import { RETRY } from "./deliver.ts";
import { indexOf } from "../support/ledger.ts";
import { type Platform } from "./platform.ts";
import { dataOf, type Senders } from "./senders.ts";
import { MAX_EXAMPLES, type Receiver } from "./webhook-receiver.ts";

const ORDERED_HALF = 1;

/**
 * Creates the pull subscriptions "all-0" and "all-1", for the even and the odd events, and consumes them with the SDK until
 * `failed` is aborted. A single one would set the pace of the run, because its pulls and acks take turns.
 * The second is ordered, and its consumer has `prefetch: true`, so it leases several events of a key at once.
 */
export async function startPullReceiver(
  { baseUrl, token }: Platform,
  events: number,
  senders: Senders,
  failed: AbortController,
): Promise<Receiver> {
  const weir = createWeirClient({ baseUrl, token });
  const counts = { expected: events, accepted: 0, failed: 0, repeats: 0 };
  const isAccepted = new Uint8Array(events);
  const found: Record<"unexpected" | "altered" | "outOfOrder", number[]> = {
    unexpected: [],
    altered: [],
    outOfOrder: [],
  };
  const lastOfKey = new Map<string, number>();

  function checkOrder(index: number): void {
    const key = senders.keyOf(index);
    if (index < (lastOfKey.get(key) ?? 0) && found.outOfOrder.length < MAX_EXAMPLES)
      found.outOfOrder.push(index);
    lastOfKey.set(key, index);
  }

  function receive(half: number, event: PlainEvent): void {
    const index = indexOf(event) ?? Number.NaN;
    if (index % 2 !== half && found.unexpected.length < MAX_EXAMPLES) found.unexpected.push(index);
    if (event.dataText !== dataOf(index) && found.altered.length < MAX_EXAMPLES) found.altered.push(index);
    // A fault can repeat several events of a key, so only first arrivals have an order.
    if (half === ORDERED_HALF && isAccepted[index] === 0) checkOrder(index);
    counts[isAccepted[index] === 1 ? "repeats" : "accepted"] += 1;
    isAccepted[index] = 1;
  }

  for (const half of [0, 1]) {
    const subscriptionId = `all-${half}`;
    const ordered = half === ORDERED_HALF;
    const destination = { case: "pull", value: { lease: durationFromMs(3_000) } } as const;
    await weir.subscriptions.createSubscription({
      subscriptionId,
      subscription: { filter: `ext.half = "${half}"`, ordered, retry: RETRY, destination },
    });
    weir
      .consume(subscriptionId, (event) => receive(half, event), {
        concurrency: 1_000,
        prefetch: ordered,
        signal: failed.signal,
      })
      .catch((error: unknown) => failed.abort(error));
  }
  const missing = (): number[] =>
    [...isAccepted.keys()].filter((index) => isAccepted[index] === 0).slice(0, MAX_EXAMPLES);
  return { counts, problems: () => ({ missing: missing(), ...found }) };
}
