import { Code } from "@connectrpc/connect";
import { useQuery } from "@connectrpc/connect-query";
import { type QueryFilters, useIsFetching, useQueryClient } from "@tanstack/react-query";
import { type RefObject, useEffect, useRef } from "react";
import { Link } from "wouter";

import {
  CircuitState,
  Lane,
  type Subscription,
  SubscriptionService,
  SubscriptionState,
} from "#gen/weir/v1/subscription_pb.ts";
import { isBackingOff } from "#frontend/deliveries/backlog.ts";
import { hasDeliveries, isExpectation } from "#frontend/deliveries/expectations.ts";
import { tenantIdIn } from "#sdk/index.ts";
import { LIVE } from "../admin/clients.ts";
import { DetailPage, setListParams } from "../admin/navigation.tsx";
import { labelOf } from "../admin/values.tsx";
import { LiveConsumers } from "../consumers/live.tsx";
import { href, useUrlState } from "../lib/url-state.ts";
import { Stat } from "../ui/details.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Segmented } from "../ui/forms/fields.tsx";
import { Loaded, Panel } from "../ui/panel.tsx";
import { Time, WithLocalTimes } from "../ui/time.tsx";
import { SubscriptionActions } from "./actions.tsx";
import { AttemptCharts } from "./charts.tsx";
import { DeliveryFilters } from "./deliveries.tsx";
import { destinationOf } from "./destinations/kinds.ts";
import { ExpectationStats, ExpectationText } from "./expectations/summary.tsx";
import { FollowUpFilter, FollowUps } from "./expectations/follow-ups.tsx";
import { SendNowButton } from "./queue-wait.tsx";
import { subscriptionLabel } from "./names.ts";
import { Recoveries } from "./recoveries.tsx";
import { Settings } from "./settings.tsx";
import { DeliveryStats } from "./stats.tsx";
import { ConditionNotice, StatusBadge } from "./status.tsx";
import { ErrorGroups, HandledBy } from "./summary/groups.tsx";
import { SelectedDeliveries } from "./summary/selected.tsx";

const TABS = [
  { value: "", label: "Deliveries" },
  { value: "handled", label: "Handled by" },
  { value: "recoveries", label: "Recoveries" },
  { value: "settings", label: "Settings" },
];

const CIRCUIT_NOTES: Partial<Record<CircuitState, string>> = {
  [CircuitState.CLOSED]: "Requests are sent normally",
  [CircuitState.OPEN]: "Only probes are sent",
};

/** One subscription: its health, deliveries, recoveries and settings. */
export function SubscriptionDetail({ name }: { readonly name: string }) {
  const query = useQuery(SubscriptionService.method.getSubscription, { name }, LIVE);
  const current = query.data?.subscription;
  return (
    <DetailPage
      title={subscriptionLabel(name)}
      parent={{ label: "Subscriptions", href: href("/subscriptions", { tenant: tenantIdIn(name) }) }}
      status={current && <StatusBadge subscription={current} />}
      description={current && destinationOf(current).address}
      actions={current && <SubscriptionActions subscription={current} />}
    >
      <Loaded query={query}>
        {({ subscription }) =>
          subscription && (
            <>
              {(subscription.expect ?? subscription.expectEvery) && (
                <Panel>
                  <ExpectationText subscription={subscription} />
                </Panel>
              )}
              <Condition subscription={subscription} />
              <Health subscription={subscription} />
              <ErrorGroups subscription={subscription} />
              <LiveConsumers subscription={subscription} />
              {!isExpectation(subscription) && <AttemptCharts subscription={subscription} />}
            </>
          )
        }
      </Loaded>
      {!query.isPending && query.error?.code !== Code.NotFound && <Tabs name={name} current={current} />}
    </DetailPage>
  );
}

const FIRST_LOADS: QueryFilters = { predicate: (query) => query.state.status === "pending" };

/** A link to the deliveries in one state leads to a list far down the page. Returns a ref for the element above that list. */
function useScrollToState(): RefObject<HTMLDivElement | null> {
  const [state] = useUrlState("state");
  const element = useRef<HTMLDivElement>(null);
  const shown = useRef("");
  // The list moves down until the panels above it have loaded.
  const loading = useIsFetching(FIRST_LOADS);
  const client = useQueryClient();
  useEffect(() => {
    // A panel that has just appeared began to load after this component was rendered.
    if (client.isFetching(FIRST_LOADS) > 0 || state === shown.current) return;
    shown.current = state;
    const top = element.current?.getBoundingClientRect().top ?? 0;
    if (state !== "" && top > innerHeight / 2) element.current?.scrollIntoView();
  }, [state, loading, client]);
  return element;
}

function Tabs({ name, current }: { readonly name: string; readonly current: Subscription | undefined }) {
  const [chosen] = useUrlState("tab");
  const tabs = TABS.filter(({ value }) => value !== "handled" || current?.destination.case === "pull");
  const tab = tabs.find(({ value }) => value === chosen)?.value ?? "";
  const toolbar = useScrollToState();
  if (current && !hasDeliveries(current)) return <Settings subscription={current} />;
  return (
    <>
      <div ref={toolbar} className="admin-toolbar spread">
        <Segmented
          label="View"
          options={tabs}
          value={tab}
          onChange={(value) => setListParams({ tab: value })}
        />
        {tab === "" &&
          (current?.expect ? (
            <FollowUpFilter />
          ) : (
            <DeliveryFilters hasWebhookIds={current !== undefined && destinationOf(current).isPush} />
          ))}
      </div>
      {tab === "" && current?.expect && <FollowUps parent={name} />}
      {tab === "" && !current?.expect && (
        <SelectedDeliveries parent={name}>
          Each matching event that is stored from now on gets a delivery. Use Recover to backfill older
          events.
        </SelectedDeliveries>
      )}
      {tab === "handled" && <HandledBy subscription={name} />}
      {tab === "recoveries" && <Recoveries parent={name} subscription={current} />}
      {tab === "settings" && current && <Settings subscription={current} />}
    </>
  );
}

function Condition({ subscription }: { readonly subscription: Subscription }) {
  const { state, disabledReason, disableTime, health } = subscription;
  const missing = destinationOf(subscription).missingCredentials;
  if (missing !== "") {
    return (
      <Notice tone="danger">
        <strong>Deliveries wait, because credentials do not move to another origin.</strong> Edit the
        subscription to enter these again or remove them: <code>{missing}</code>
      </Notice>
    );
  }
  if (state === SubscriptionState.DISABLED) {
    return (
      <Notice tone="danger">
        <strong>
          Weir disabled this subscription <Time value={disableTime} relative />.
        </strong>{" "}
        <WithLocalTimes>{disabledReason}</WithLocalTimes> Deliveries are still collected, and are sent when
        you resume it.
      </Notice>
    );
  }
  if (state === SubscriptionState.PAUSED && isExpectation(subscription))
    return (
      <Notice tone="warning">This subscription is paused. It warns of nothing until you resume it.</Notice>
    );
  if (state === SubscriptionState.PAUSED)
    return (
      <Notice tone="warning">
        This subscription is paused. Deliveries are still collected, and are sent when you resume it.
        {Boolean(health?.failed) && " Some deliveries have failed. Use Recover to queue them again."}
      </Notice>
    );
  return (
    <ConditionNotice
      subscription={subscription}
      action={isBackingOff(subscription) && <SendNowButton name={subscription.name} />}
    >
      {health?.failingSince && destinationOf(subscription).isPush && "Tests do not count. "}
      {Boolean(health?.failed) && "Use Recover to send the failed deliveries again. "}
      {health?.blockingDelivery && (
        <Link href={href("/subscriptions", { name: health.blockingDelivery })}>
          See the delivery that blocks its key.
        </Link>
      )}
    </ConditionNotice>
  );
}

function Health({ subscription }: { readonly subscription: Subscription }) {
  const { health } = subscription;
  if (health === undefined) return null;
  const { circuit, lane } = health;
  return (
    <div className="stats">
      <ExpectationStats subscription={subscription} health={health} />
      {!isExpectation(subscription) && <DeliveryStats subscription={subscription} health={health} />}
      {destinationOf(subscription).isPush && (
        <>
          <Stat
            label="Circuit"
            value={labelOf(CircuitState, circuit)}
            tone={circuit === CircuitState.OPEN ? "danger" : undefined}
            note={CIRCUIT_NOTES[circuit]}
          />
          <Stat
            label="Lane"
            value={labelOf(Lane, lane)}
            tone={lane === Lane.SLOW ? "warning" : undefined}
            note={lane === Lane.SLOW ? "Limited until it responds faster" : "Full share of connections"}
          />
        </>
      )}
    </div>
  );
}
