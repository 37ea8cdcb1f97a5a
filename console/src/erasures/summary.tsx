import { type Erasure, ErasureState } from "#gen/weir/admin/v1/erasure_pb.ts";
import { Count, labelOf } from "../admin/values.tsx";
import { plural } from "../lib/format.ts";
import { Details } from "../ui/details.tsx";
import { Badge, Notice } from "../ui/feedback.tsx";
import { Time } from "../ui/time.tsx";

/** What an erasure removed or would remove, and what it leaves behind. */
export function ErasureSummary({ erasure }: { readonly erasure: Erasure }) {
  const { counts, dryRun, kafkaExpireTime, unreachedOutboxes } = erasure;
  const unexamined = (
    [
      [counts?.unexaminedDeadLetters, "dead letter"],
      [counts?.skippedRecords, "skipped record"],
      [counts?.detachedPartitions, "detached partition"],
    ] as const
  ).flatMap(([count, noun]) => (count ? plural(count, noun) : []));
  return (
    <>
      <Details
        items={[
          ["Events", <Count value={counts?.events} />],
          ["Dead letters", <Count value={counts?.deadLetters} />],
          ["Cancelled deliveries", dryRun ? undefined : <Count value={counts?.cancelledDeliveries} />],
          ["Outbox entries", dryRun ? undefined : <Count value={counts?.outboxEntries} />],
          ["Kafka's copy expires", kafkaExpireTime ? <Time value={kafkaExpireTime} /> : "Never"],
        ]}
      />
      {Boolean(counts?.unstoredRecords) && (
        <Notice>
          Not stored yet: {plural(counts!.unstoredRecords, "record")}, among which more events may match.
        </Notice>
      )}
      {unexamined.length > 0 && <Notice tone="warning">Not examined: {unexamined.join(", ")}.</Notice>}
      {unreachedOutboxes.length > 0 && (
        <Notice tone="warning">Not reached: {unreachedOutboxes.join(", ")}.</Notice>
      )}
    </>
  );
}

/** The state of an erasure. */
export function StateBadge({ erasure: { state, error, waitingFor } }: { readonly erasure: Erasure }) {
  if (state !== ErasureState.RUNNING)
    return (
      <Badge tone={state === ErasureState.COMPLETED ? "success" : "neutral"}>
        {labelOf(ErasureState, state)}
      </Badge>
    );
  if (error !== "") return <Badge tone="warning">Retrying</Badge>;
  return <Badge tone="info">{waitingFor === "" ? "Running" : "Waiting"}</Badge>;
}
