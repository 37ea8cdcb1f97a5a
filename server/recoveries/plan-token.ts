import { createHash } from "node:crypto";

import { type RecoveryRange, type Snapshot } from "#postgres/recoveries/store.ts";
import { type LogEnds } from "#postgres/schema/tables/recoveries.ts";
import { type SubscriptionRow } from "#postgres/subscriptions/queue.ts";

import { invalidField } from "../rpc/errors.ts";
import { type CursorCipher } from "../tenants/cursor-cipher.ts";

// A plan's token carries its snapshot, so a dry run stores nothing. Before it is encoded, it looks like
// "1767225600000000 0 0:120,1:98 Zk3v9Qx0aB1c": the time, whether a recovery was running, the log's ends, and a checksum. The ends
// are "-" if there are none. The checksum detects mistakes and not forgery, because a token grants nothing.

/** What a token is valid for. */
export interface PlannedRequest {
  readonly subscription: SubscriptionRow;
  readonly range: RecoveryRange;
  readonly log: Omit<LogEnds, "offsets">;
  /** From `readHistoryId`, if the plan has the log's ends. After a restore, those would also cover later events. */
  readonly historyId: string;
  /** Hides the log's ends from a tenant. */
  readonly cipher: CursorCipher;
}

const TOKEN = /^(([1-9]\d{0,16}) ([01]) (-|(?:\d{1,9}:\d{1,18}(?:,\d{1,9}:\d{1,18})*)?)) (\S+)$/;
const CHECKSUM_LENGTH = 12;

/** Returns the `plan_token` of a dry run. */
export function encodePlanToken(snapshot: Snapshot, request: PlannedRequest): string {
  const { snapshotAt, followsRecovery, logEnds } = snapshot;
  const ends = logEnds && Object.entries(logEnds.offsets).map((entry) => entry.join(":"));
  const body = `${snapshotAt} ${Number(followsRecovery)} ${ends?.join() ?? "-"}`;
  return request.cipher.encrypt(Buffer.from(`${body} ${checksumOf(body, request)}`).toString("base64url"));
}

/** @throws ConnectError if the token is malformed, is that of another request, or may be older than a restore. */
export function decodePlanToken(token: string, request: PlannedRequest): Snapshot {
  const text = Buffer.from(request.cipher.decrypt(token), "base64url").toString();
  const [, body, time = "", follows, ends = "", checksum] = TOKEN.exec(text) ?? [];
  if (body === undefined || checksum !== checksumOf(body, request))
    throw invalidField(
      "plan_token",
      "INVALID_REQUEST",
      "The token is incomplete, or its plan was made for another request or before the database was restarted or restored. A recovery's plan also ends when the filter of the subscription changes. Make a new plan.",
    );
  const offsets = Array.from(
    ends.matchAll(/(\d+):(\d+)/g),
    ([, partition, end]) => [partition!, end!] as const,
  );
  return {
    snapshotAt: BigInt(time),
    followsRecovery: follows === "1",
    logEnds: ends === "-" ? null : { ...request.log, offsets: Object.fromEntries(offsets) },
  };
}

function checksumOf(body: string, { subscription, range, log, historyId }: PlannedRequest): string {
  const { mode, since, until, byFailureTime, filter, selection, undoes } = range;
  const ownFilter = mode === "CANCEL" || undoes ? "" : subscription.filter;
  const numbers = [since, until, undoes].map(String);
  const parts = [
    body,
    subscription.uid,
    ownFilter,
    log.topic,
    historyId,
    mode,
    byFailureTime,
    filter,
    selection,
    numbers,
  ];
  return createHash("sha256").update(JSON.stringify(parts)).digest("base64url").slice(0, CHECKSUM_LENGTH);
}
