import { timestampMs } from "@bufbuild/protobuf/wkt";

import { type GetEventChainResponse } from "#gen/weir/v1/search_pb.ts";
import { deliveriesIn, hasLinks } from "#frontend/journey/chain.ts";

/** A chain can grow after all its deliveries have ended, because an effect may still be in an outbox. */
const SETTLED_AFTER_MS = 120_000;

/** How many milliseconds to wait before reading a chain again, or false if nothing more is expected. */
export function refreshDelayOf(chain: GetEventChainResponse, nowMs: number): number | false {
  const progress = new Set(chain.events.flatMap(deliveriesIn).map((each) => each.progress));
  const isRecent = chain.events
    .flatMap(({ event, deliveries }) => [event?.receiveTime, ...deliveries.map(({ endTime }) => endTime)])
    .some((time) => time !== undefined && nowMs - timestampMs(time) < SETTLED_AFTER_MS);
  if (isRecent || progress.has("waiting")) return hasLinks(chain) && !chain.truncated ? 3000 : 15_000;
  return progress.has("scheduled") && 60_000;
}
