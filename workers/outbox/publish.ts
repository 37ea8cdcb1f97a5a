import { type Limits } from "#core/cloudevents/admission.ts";
import { formatOutboxName } from "#core/outbox/name.ts";
import { admitRecordedEvent, HIGHEST_LIMITS } from "#core/outbox/recorded-event.ts";
import { type OutgoingRecord, type Producer, type PublishResult } from "#event-log/log.ts";
import { encodeRecord, withTraceContext } from "#event-log/record.ts";
import { type ClaimedEntry, type PublishedEntry, type RejectedEntry } from "#postgres/outbox/claims.ts";
import { traceContextOf } from "#runtime/telemetry/trace-context.ts";
import { type Span, type Tracer } from "#runtime/telemetry/tracing.ts";

import { startEntrySpan } from "./entry-span.ts";

/** Where a relay publishes, and the limits that it applies. */
export interface PublishTarget {
  readonly producer: Pick<Producer, "offer" | "unhealthyReason">;
  readonly topic: string;
  readonly partitions: number;
  readonly limits: Limits;
  /** The outbox is in Weir's own database. */
  readonly isOwnDatabase?: boolean;
  readonly tracer?: Tracer | undefined;
}

/** What became of a claim. An entry in neither list stays pending and is not blamed. */
export interface PublishOutcome {
  /** In sequence order. */
  readonly published: readonly PublishedEntry[];
  readonly rejected: readonly RejectedEntry[];
  /** Why the log did not take an entry, if the reason was not the entry itself. */
  readonly outage: string | undefined;
}

const MAX_LISTED_VIOLATIONS = 5;

/**
 * Validates and publishes claimed entries, and waits for the acknowledgements. No entry is sent after an earlier one
 * with its key has failed and may still succeed. Never rejects.
 */
export async function publishEntries(
  outbox: string,
  entries: readonly ClaimedEntry[],
  target: PublishTarget,
  signal: AbortSignal,
): Promise<PublishOutcome> {
  const rejected: RejectedEntry[] = [];
  const blockedKeys = new Set<string>();
  const sending: Promise<PublishedEntry | undefined>[] = [];
  const failed = new AbortController();
  const cancelled = AbortSignal.any([signal, failed.signal]);
  let outage: string | undefined;

  function reject(entry: ClaimedEntry, error: string, span: Span | undefined): void {
    span?.end("rejected");
    const isPermanent = entry.event === undefined || !admitRecordedEvent(entry.event, HIGHEST_LIMITS).ok;
    rejected.push({ entry, error, isPermanent });
    // A permanently rejected entry is poisoned by this pass, so it holds nothing back.
    if (!isPermanent) blockedKeys.add(entry.keyHash);
  }

  function conclude(
    entry: ClaimedEntry,
    result: PublishResult,
    span: Span | undefined,
  ): PublishedEntry | undefined {
    if (result.outcome === "acknowledged") {
      span?.end();
      return { entry, position: result.position };
    }
    if (result.outcome === "refused" && result.isRecordSpecific) reject(entry, `${result.detail}.`, span);
    else {
      span?.end("not_acknowledged");
      if (!cancelled.aborted) outage ??= result.detail;
    }
    // This runs before the producer builds its next request, so the entries queued behind this one are never sent.
    failed.abort();
    return undefined;
  }

  for (const entry of entries) {
    if (blockedKeys.has(entry.keyHash)) continue;
    const span = target.tracer && startEntrySpan(target.tracer, outbox, entry);
    const record = toRecord(outbox, entry, target);
    if (typeof record === "string") {
      reject(entry, record, span);
      continue;
    }
    const offered = target.producer.offer(span ? withTraceContext(record, span.context) : record, cancelled);
    if (offered instanceof Promise) sending.push(offered.then((result) => conclude(entry, result, span)));
    else if (offered.isRecordSpecific) reject(entry, `${offered.detail}.`, span);
    else {
      span?.end("not_acknowledged");
      outage = offered.detail;
      break;
    }
  }
  const published = (await Promise.all(sending)).filter((each) => each !== undefined);
  return { published, rejected, outage };
}

/** Returns the entry's record, or why its event is invalid. */
function toRecord(outbox: string, entry: ClaimedEntry, target: PublishTarget): OutgoingRecord | string {
  const { limits, topic, partitions, isOwnDatabase = false } = target;
  if (entry.event === undefined)
    return `The event has ${entry.size} bytes; the limit is ${limits.eventBytes}.`;
  const admitted = admitRecordedEvent(entry.event, limits);
  if (!admitted.ok) {
    const listed = admitted.violations.slice(0, MAX_LISTED_VIOLATIONS);
    return listed.map(({ description }) => description).join(" ");
  }
  const event = admitted.value;
  const trace = traceContextOf((name) => event.extensions.get(name));
  const principal = formatOutboxName(outbox);
  const accepted = { event, acceptTime: Date.now(), ageFrom: entry.recordTime, principal, ...trace };
  return { ...encodeRecord(accepted, topic, partitions), isFromOwnDatabase: isOwnDatabase };
}
