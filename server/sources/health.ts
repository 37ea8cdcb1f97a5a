import { type Timestamp, timestampMs } from "@bufbuild/protobuf/wkt";

import { DAY_MS } from "#core/time-units.ts";
import { type Rejection, type Source } from "#gen/weir/v1/source_pb.ts";

const QUARTER_HOUR_MS = 900_000;

/** The rejections of a request that is signed in the provider's way, which a scanner's is not. */
const SIGNED_REASONS: ReadonlySet<string> = new Set(["SIGNATURE_MISMATCH", "TIME_OUT_OF_WINDOW"]);

/**
 * Whether a source has rejected a request and accepted none, in the last day or since its last change if that is later.
 * Counts and the order of requests say nothing, because anyone can send a healthy source any amount of junk. A change starts
 * the period anew, so that a wrong secret shows with the first request, and stops showing once it is replaced. If the
 * latest request looks like the provider's and was rejected, a quarter of an hour without an accepted one is enough.
 */
export function onlyRejects({ health, updateTime }: Source, nowMs: number = Date.now()): boolean {
  const startMs = Math.max(nowMs - DAY_MS, updateTime === undefined ? 0 : timestampMs(updateTime));
  const isRecent = (time?: Timestamp): boolean => time !== undefined && timestampMs(time) >= startMs;
  const { lastRejection: rejection, lastAcceptTime, lastHandshakeTime } = health ?? {};
  if (rejection?.time === undefined || !isRecent(rejection.time)) return false;
  // It cannot have been the provider's event. Someone may have opened the URL in a browser.
  if (rejection.reason === "METHOD_NOT_ALLOWED") return false;
  const successes = [lastAcceptTime, lastHandshakeTime].filter(isRecent).map((time) => timestampMs(time!));
  if (successes.length === 0) return true;
  return (
    looksGenuine(rejection) &&
    Math.max(...successes) < Math.min(timestampMs(rejection.time), nowMs - QUARTER_HOUR_MS)
  );
}

/** Whether a source only rejects, or has rejected its latest request although that looked like the provider's. */
export function seemsToReject({ health }: Source): boolean {
  const { onlyRejects: isKnown, lastRejection: rejection, lastAcceptTime } = health!;
  if (isKnown || rejection?.time === undefined || lastAcceptTime === undefined) return isKnown;
  return looksGenuine(rejection) && timestampMs(rejection.time) > timestampMs(lastAcceptTime);
}

function looksGenuine({ verified, reason }: Rejection): boolean {
  return verified || SIGNED_REASONS.has(reason);
}
