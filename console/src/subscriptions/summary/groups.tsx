import "./summary.css";

import { useQuery } from "@connectrpc/connect-query";
import { RotateCcw, Users } from "lucide-react";
import { useState } from "react";
import { Link } from "wouter";

import {
  type DeliveryGroup,
  DeliveryGrouping,
  DeliveryService,
  RecoveryMode,
  type SummarizeDeliveriesResponse,
} from "#gen/weir/v1/delivery_pb.ts";
import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { describeLeaseholder, errorOfGroup, PARTIAL_SUMMARY } from "#frontend/deliveries/summary.ts";
import { useMissingScope } from "../../auth/session.ts";
import { formatCount, plural } from "../../lib/format.ts";
import { href, useUrlState } from "../../lib/url-state.ts";
import { Button } from "../../ui/button.tsx";
import { EmptyState, ErrorNotice, Notice } from "../../ui/feedback.tsx";
import { Segmented } from "../../ui/forms/fields.tsx";
import { Panel } from "../../ui/panel.tsx";
import { Time } from "../../ui/time.tsx";
import { RecoveryPlan } from "../recover-dialog.tsx";

/** Each way of grouping, by the name of its condition in a selection and in the URL. */
const GROUPINGS = {
  error: DeliveryGrouping.ERROR,
  consumer: DeliveryGrouping.CONSUMER,
  consumerVersion: DeliveryGrouping.VERSION,
};
type By = keyof typeof GROUPINGS;

const HANDLERS = [
  { value: "consumer", label: "By consumer" },
  { value: "consumerVersion", label: "By version" },
] as const;

const FIRST_SHOWN = 5;

/** A summary can read 100,000 deliveries, so it is refreshed less often than the rest of the page. */
function useSummary(subscription: string, by: By, enabled = true) {
  const options = { enabled, refetchInterval: 30_000, retry: false };
  return useQuery(DeliveryService.method.summarizeDeliveries, { subscription, by: GROUPINGS[by] }, options);
}

/** A subscription's retrying and failed deliveries, grouped by error. It shows nothing if there are none. */
export function ErrorGroups({ subscription: { name, health } }: { readonly subscription: Subscription }) {
  const mayFail = Boolean(health?.failed || (health?.lastErrorTime && health.backlog + health.scheduled));
  const { data, error, refetch } = useSummary(name, "error", mayFail);
  if (!mayFail) return null;
  if (!data?.groups.length) return <ErrorNotice error={error} onRetry={refetch} />;
  return (
    <Panel title="What is failing">
      <Groups subscription={name} by="error" summary={data} />
    </Panel>
  );
}

/** Who made the latest attempt of how many deliveries, and when. */
export function HandledBy({ subscription }: { readonly subscription: string }) {
  const [chosen, setBy] = useUrlState("by", "consumer");
  const { value: by } = HANDLERS.find(({ value }) => value === chosen) ?? HANDLERS[0];
  const choice = <Segmented label="Grouping" options={HANDLERS} value={by} onChange={setBy} />;
  return (
    <Panel title="Handled by" actions={choice} query={useSummary(subscription, by)}>
      {(summary) =>
        summary.groups.length === 0 ? (
          <EmptyState icon={Users} title="No attempts yet" />
        ) : (
          <Groups subscription={subscription} by={by} summary={summary} />
        )
      }
    </Panel>
  );
}

interface GroupsProps {
  readonly subscription: string;
  readonly by: By;
  readonly summary: SummarizeDeliveriesResponse;
}

function Groups({ subscription, by, summary: { groups, partial, otherCount } }: GroupsProps) {
  const [showsAll, setShowsAll] = useState(false);
  const [resending, setResending] = useState<string>();
  const cannotRead = useMissingScope("events.read");
  const hidden = showsAll ? 0 : groups.length - FIRST_SHOWN;
  const mode = by === "error" ? RecoveryMode.FAILED : RecoveryMode.ALL;
  return (
    <div className="stack">
      {partial && <Notice tone="warning">{PARTIAL_SUMMARY}</Notice>}
      <ul className="delivery-groups">
        {groups.slice(0, showsAll ? undefined : FIRST_SHOWN).map((group) => (
          <li key={group.key}>
            <strong>{formatCount(group.count)}</strong>
            <Description by={by} group={group} />
            <div className="row wrap">
              {group.sample && <Link href={href("/subscriptions", { name: group.sample.name })}>Sample</Link>}
              {group.key !== "" && (
                <>
                  <Link href={href("/subscriptions", { name: subscription, [by]: group.key })}>List</Link>
                  <Button
                    size="small"
                    icon={RotateCcw}
                    scope="subscriptions.write"
                    disabledReason={cannotRead}
                    onClick={() => setResending(group.key)}
                  >
                    {by === "error" ? "Retry these…" : "Send these again…"}
                  </Button>
                </>
              )}
            </div>
          </li>
        ))}
      </ul>
      {hidden > 0 && <Button onClick={() => setShowsAll(true)}>Show {plural(hidden, "more group")}</Button>}
      {hidden <= 0 && otherCount > 0 && (
        <p className="muted">Deliveries in smaller groups: {formatCount(otherCount)}</p>
      )}
      {resending !== undefined && (
        <RecoveryPlan
          request={{ subscription, mode, selection: { [by]: resending } }}
          onClose={() => setResending(undefined)}
        />
      )}
    </div>
  );
}

function Description({ by, group }: { readonly by: By; readonly group: DeliveryGroup }) {
  const attempt = group.sample?.lastAttempt;
  const title =
    by === "error" ? errorOfGroup(group) : group.key || (by === "consumer" ? "No name" : "No version");
  const example = attempt && (by === "error" ? attempt.responsePreview : describeLeaseholder(attempt));
  const states = (["delivered", "retrying", "failed"] as const).filter((state) => group[state] > 0);
  return (
    <div>
      <p className="mono">{title}</p>
      {example && <p className="muted">Newest: {example}</p>}
      {group.skipped > 0 && <p>The inbox skipped {plural(group.skipped, "duplicate")}.</p>}
      <small className="muted">
        {states.map((state) => `${formatCount(group[state])} ${state} · `)}
        first <Time value={group.firstTime} relative />, last <Time value={group.lastTime} relative />
        {by === "error" && ` · key ${group.key}`}
      </small>
    </div>
  );
}
