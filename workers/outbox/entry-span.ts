import { formatEntryName, formatOutboxName } from "#core/outbox/name.ts";
import { recordedAttributes } from "#core/outbox/recorded-event.ts";
import { type ClaimedEntry } from "#postgres/outbox/claims.ts";
import { traceContextOf } from "#runtime/telemetry/trace-context.ts";
import { type Span, type Tracer } from "#runtime/telemetry/tracing.ts";

/** Starts the span of an entry, which need not be valid. Returns undefined if its trace is not sampled, or it has none. */
export function startEntrySpan(
  tracer: Tracer,
  outbox: string,
  { event, seq }: ClaimedEntry,
): Span<"relay"> | undefined {
  const attributes = event && recordedAttributes(event);
  const parent = traceContextOf((name) => attributes?.[name]);
  if (parent.traceParent === undefined) return undefined;
  const name = formatOutboxName(outbox);
  return tracer.start("relay", {
    name: `process ${name}`,
    attributes: {
      "messaging.system.name": "postgresql",
      "messaging.operation.name": "process",
      "messaging.operation.type": "process",
      "messaging.destination.name": name,
      "messaging.message.id": formatEntryName({ outbox, seq: BigInt(seq) }),
    },
    parent,
  });
}
