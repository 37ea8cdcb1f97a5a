import "./subscriptions.css";

import { useLocation } from "wouter";

import { type Subscription, type SubscriptionHealth } from "#gen/weir/v1/subscription_pb.ts";
import { describeTrend } from "#frontend/deliveries/summary.ts";
import { formatCount } from "../lib/format.ts";
import { href, useParams } from "../lib/url-state.ts";
import { Stat } from "../ui/details.tsx";
import { Time } from "../ui/time.tsx";
import { formatExact } from "./destinations/values.ts";
import { formatBacklog, formatFailed, formatLate, formatScheduled, statusOf } from "./status.tsx";

interface DeliveryStatsProps {
  readonly subscription: Subscription;
  readonly health: SubscriptionHealth;
}

/** A subscription's backlog, failures and last success, for an element with the class "stats". */
export function DeliveryStats({ subscription, health }: DeliveryStatsProps) {
  const { oldestPendingTime, lastSuccessTime, scheduled, catchUp } = health;
  const { delay, lateAfter } = subscription;
  const trend = describeTrend(health);
  const [path] = useLocation();
  const name = useParams().get("name") ?? undefined;
  return (
    <>
      <Stat
        label="Backlog"
        value={formatBacklog(subscription)}
        note={
          oldestPendingTime ? (
            <>
              {trend !== "" && <span className="backlog-trend">{trend}</span>}
              Oldest queued <Time value={oldestPendingTime} relative />
            </>
          ) : scheduled > 0n || catchUp ? (
            "Nothing is due yet"
          ) : (
            "No unfinished deliveries"
          )
        }
      />
      {health.late > 0n && (
        <Stat
          label="Late"
          value={formatLate(subscription)}
          tone="warning"
          note={`Unfinished after ${formatExact(lateAfter) || "15m"}`}
        />
      )}
      {(scheduled > 0n || delay) && (
        <Stat
          label="Scheduled"
          value={formatScheduled(subscription)}
          note={delay ? `Delayed by ${formatExact(delay)}` : "Due later"}
        />
      )}
      {catchUp && (
        <Stat
          label="Past events queued"
          value={formatCount(catchUp.queued)}
          note={
            catchUp.readTime ? (
              <>
                Read up to <Time value={catchUp.readTime} />
              </>
            ) : (
              "All have been read"
            )
          }
        />
      )}
      <Stat
        label="Failed"
        value={formatFailed(subscription)}
        tone={health.failed > 0n && statusOf(subscription).tone === "danger" ? "danger" : undefined}
        href={href(path, { name, state: "failed" })}
        note={
          health.lastFailureTime ? (
            <>
              Latest <Time value={health.lastFailureTime} relative />
            </>
          ) : (
            "None has been given up"
          )
        }
      />
      <Stat
        label="Last success"
        value={lastSuccessTime ? <Time value={lastSuccessTime} relative /> : "Never"}
        note={lastSuccessTime ? <Time value={lastSuccessTime} /> : "No attempt has succeeded"}
      />
    </>
  );
}
