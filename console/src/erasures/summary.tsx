import { wasRefused } from "#frontend/erasures.ts";
import { type Erasure, ErasureState, type SubscriptionDeliveries } from "#gen/weir/admin/v1/erasure_pb.ts";
import { Count, EventLink, labelOf } from "../admin/values.tsx";
import { plural } from "../lib/format.ts";
import { Details } from "../ui/details.tsx";
import { Badge, Notice } from "../ui/feedback.tsx";
import { Time } from "../ui/time.tsx";

/** What an erasure removed or would remove, and what it leaves behind. */
export function ErasureSummary({ erasure }: { readonly erasure: Erasure }) {
  const { counts, dryRun, byText, scanTime, kafkaExpireTime, unreachedOutboxes } = erasure;
  if (wasRefused(erasure)) return <p>No event was changed.</p>;
  const unexamined = (
    [
      [counts?.unexaminedPayloads, "unreadable payload"],
      [counts?.unexaminedDeadLetters, "dead letter"],
      [counts?.skippedRecords, "skipped record"],
      [counts?.detachedPartitions, "detached partition"],
    ] as const
  ).flatMap(([count, noun]) => (count ? plural(count, noun) : []));
  return (
    <>
      <Details
        items={[
          ["Events read", byText ? <Count value={counts?.examinedEvents} /> : undefined],
          ["Read back to", scanTime && <Time value={scanTime} />],
          ["Events", <Count value={counts?.events} />],
          ["Dead letters", <Count value={counts?.deadLetters} />],
          [
            dryRun ? "Unfinished or failed deliveries" : "Cancelled deliveries",
            <Count value={counts?.cancelledDeliveries} />,
          ],
          ["Outbox entries", dryRun ? undefined : <Count value={counts?.outboxEntries} />],
          ["The event log's copy expires", kafkaExpireTime ? <Time value={kafkaExpireTime} /> : "Never"],
          [
            "Conflicts",
            dryRun && counts?.events
              ? "Erased with their events, even if not counted above. The log keeps their copies as long as any dead letter (30 days by default)."
              : undefined,
          ],
        ]}
      />
      <Deliveries
        heading="Erasing would cancel these deliveries for good:"
        counts={erasure.unfinishedDeliveries}
      />
      <Deliveries heading="These deliveries were cancelled:" counts={erasure.cancelledDeliveries} />
      {Boolean(counts?.unstoredRecords) && (
        <Notice>
          Not stored yet: {plural(counts!.unstoredRecords, "record")}, among which more events may match.
          {dryRun &&
            !byText &&
            " Unless it may cancel deliveries, the erasure waits up to ten seconds for storing, and is then refused."}
        </Notice>
      )}
      {Boolean(counts?.nearMisses) && (
        <Notice tone="warning">
          Left alone, with the text inside a longer word or address: {plural(counts!.nearMisses, "event")}.
          <Examples names={erasure.nearMissExamples} total={counts?.nearMisses} />
        </Notice>
      )}
      {unexamined.length > 0 && (
        <Notice tone="warning">
          Not examined: {unexamined.join(", ")}.
          <Examples names={erasure.unexaminedExamples} total={counts?.unexaminedPayloads} />
        </Notice>
      )}
      {unreachedOutboxes.length > 0 && (
        <Notice tone="warning">Not reached: {unreachedOutboxes.join(", ")}.</Notice>
      )}
    </>
  );
}

function Deliveries({
  heading,
  counts,
}: {
  readonly heading: string;
  readonly counts: readonly SubscriptionDeliveries[];
}) {
  if (counts.length === 0) return null;
  return (
    <Notice tone="warning">
      {heading}
      {counts.map(({ subscription, count, expectation }) => (
        <div key={subscription}>
          <Count value={count} /> of {subscription}
          {expectation && " (an expectation, which does not stop an erasure)"}
        </div>
      ))}
    </Notice>
  );
}

/** Links to all the events that the server has named, of `total`. */
function Examples({
  names,
  total = 0n,
}: {
  readonly names: readonly string[];
  readonly total: bigint | undefined;
}) {
  if (names.length === 0) return null;
  return (
    <>
      {total > names.length && ` These are the first ${names.length}:`}
      {names.map((name, index) => (
        <div key={index}>
          <EventLink name={name} />
        </div>
      ))}
    </>
  );
}

/** Why an erasure makes no progress, or has refused to erase. */
export function ErasureNotices({ erasure: { state, waitingFor, error } }: { readonly erasure: Erasure }) {
  return (
    <>
      {waitingFor && <Notice>{waitingFor}</Notice>}
      {error && (
        <Notice tone="warning">
          {state === ErasureState.RUNNING && "The last step failed, and will be retried: "}
          {error}
        </Notice>
      )}
    </>
  );
}

/** The state of an erasure. */
export function StateBadge({
  erasure: { state, error, waitingFor, counting },
}: {
  readonly erasure: Erasure;
}) {
  if (state !== ErasureState.RUNNING)
    return (
      <Badge tone={state === ErasureState.COMPLETED ? "success" : "neutral"}>
        {labelOf(ErasureState, state)}
      </Badge>
    );
  if (error !== "") return <Badge tone="warning">Retrying</Badge>;
  if (waitingFor !== "") return <Badge tone="info">Waiting</Badge>;
  return <Badge tone="info">{counting ? "Counting" : "Running"}</Badge>;
}
