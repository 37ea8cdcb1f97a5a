import { useState } from "react";

import { RecoveryMode, RecoveryState } from "#gen/weir/v1/delivery_pb.ts";
import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { QueueWaitNotice, SendNowButton } from "../../subscriptions/queue-wait.tsx";
import { useRangeFields } from "../../subscriptions/recovery-fields.tsx";
import { Details } from "../../ui/details.tsx";
import { Time } from "../../ui/time.tsx";
import { IfWritable } from "../account.tsx";
import { useCatalogue, useLatestRecovery } from "../queries.ts";
import { EVERY_TYPE, filterOf, labelOf, type Pattern } from "./selection.ts";
import { TypeTree } from "./type-tree.tsx";

// What sending missed events and discarding deliveries have in common.

/** Why neither can start for an endpoint now, or undefined if they can. */
export function useBusyReason(endpoint: Subscription | undefined): string | undefined {
  const latest = useLatestRecovery(endpoint?.name)?.recovery;
  if (endpoint === undefined) return "Choose an endpoint first.";
  if (latest?.state !== RecoveryState.RUNNING) return undefined;
  const work = latest.mode === RecoveryMode.CANCEL ? "deliveries are discarded" : "missed events are queued";
  return `Wait until the ${work}, or stop that.`;
}

/** The chosen times and types, with their fields. */
export type Scope = ReturnType<typeof useScope>;

/** Chooses deliveries by time and type. `agoMs` is as for `useRangeFields`. */
export function useScope(agoMs?: number) {
  const range = useRangeFields(agoMs);
  const [patterns, setPatterns] = useState<readonly Pattern[]>([EVERY_TYPE]);
  const types = <TypeTree types={useCatalogue().data ?? []} patterns={patterns} onChange={setPatterns} />;
  const problem = patterns.length === 0 ? "Choose at least one event type." : range.problem;
  return { ...range, problem, patterns, filter: filterOf(patterns), types };
}

/** What was chosen. */
export function ScopeSummary({ scope, sinceLabel }: { readonly scope: Scope; readonly sinceLabel: string }) {
  const { since, until, patterns } = scope;
  return (
    <Details
      items={[
        ["Types", patterns.map(labelOf).join(", ")],
        [sinceLabel, since && <Time value={since} />],
        ["Until", until && <Time value={until} />],
      ]}
    />
  );
}

/** Says why an endpoint's queued deliveries are held back, if they are, and offers to send them. */
export function EndpointHold({ endpoint }: { readonly endpoint: Subscription | undefined }) {
  const action = <IfWritable>{endpoint && <SendNowButton name={endpoint.name} />}</IfWritable>;
  return <QueueWaitNotice subscription={endpoint} action={action} />;
}
