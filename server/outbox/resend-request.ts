import { type ResendOutboxEntriesRequest } from "#gen/weir/admin/v1/outbox_pb.ts";
import { type PublishedRange } from "#postgres/outbox/resend.ts";

import { invalidField, valueOf } from "../rpc/errors.ts";
import { rowTokens } from "../rpc/fields/pages.ts";
import { toMicros } from "../rpc/mappers.ts";
import { type Resend } from "./resend.ts";

/** @throws ConnectError INVALID_ARGUMENT if the time or the page token is invalid. */
export function readResendRequest(
  request: ResendOutboxEntriesRequest,
): Pick<Resend, "since" | "dryRun" | "rest"> {
  const { pageToken, dryRun = true } = request;
  const since = request.since && toMicros(request.since);
  if (since === undefined || since > BigInt(Date.now()) * 1_000n)
    throw invalidField(
      "since",
      "INVALID_REQUEST",
      "Set since to a time in the past, before the first lost event was published.",
    );
  if (pageToken === "") return { since, dryRun };
  const [, until = "", token = ""] = /^(\d{1,17})\.(.+)$/.exec(pageToken) ?? [];
  const { time, id } = valueOf(tokensOf(request, until).decode(token));
  return { since, dryRun, rest: { publishedAt: time!, seq: id!, until: BigInt(until) } };
}

/** Returns the page token with which the same request continues. */
export function toResendToken(
  request: ResendOutboxEntriesRequest,
  { publishedAt, seq, until }: PublishedRange,
): string {
  return `${until}.${tokensOf(request, String(until)).encode({ time: publishedAt, id: seq })}`;
}

/** Includes `dryRun`, because a real run that continued a dry one would skip entries. */
function tokensOf({ parent, since, dryRun = true }: ResendOutboxEntriesRequest, until: string) {
  return rowTokens("resend", `${parent} ${toMicros(since!)} ${until} ${dryRun}`);
}
