import { type Timestamp, timestampMs } from "@bufbuild/protobuf/wkt";

import { type Source } from "../gen/weir/v1/source_pb.ts";

// What the CLI and the console point out about a source.

const DAY_MS = 86_400_000;

/**
 * Whether a source has rejected a request and accepted none, in the last day or since its last change if that is later.
 * Counts and the order of requests say nothing, because anyone can send a healthy source any amount of junk. A change starts
 * the period anew, so that a wrong secret shows with the first request, and stops showing once it is replaced.
 */
export function onlyRejects({ health, updateTime }: Source, nowMs: number = Date.now()): boolean {
  const startMs = Math.max(nowMs - DAY_MS, updateTime === undefined ? 0 : timestampMs(updateTime));
  const isRecent = (time?: Timestamp): boolean => time !== undefined && timestampMs(time) >= startMs;
  return (
    isRecent(health?.lastRejection?.time) &&
    !isRecent(health?.lastAcceptTime) &&
    !isRecent(health?.lastHandshakeTime)
  );
}

/** Whether a source's URL has a loopback host, which no provider can reach. */
export function hasLocalUrl({ url }: Source): boolean {
  return /^https?:\/\/(localhost|127\.[\d.]+|\[::1\])[:/]/.test(url);
}
