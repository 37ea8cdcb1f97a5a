import "../subscriptions.css";

import { type Subscription, type SubscriptionHealth } from "#gen/weir/v1/subscription_pb.ts";
import { describeExpectations } from "#frontend/deliveries/expectations.ts";
import { href } from "../../lib/url-state.ts";
import { Stat } from "../../ui/details.tsx";
import { Time } from "../../ui/time.tsx";
import { formatOverdue, formatScheduled } from "../status.tsx";

/** What a subscription expects, in sentences. */
export function ExpectationText({ subscription }: { readonly subscription: Subscription }) {
  const parts = describeExpectations(subscription).flatMap((sentence) => sentence.concat(" "));
  return (
    <p className="expectation">
      {parts.map((part, index) => (typeof part === "string" ? part : <code key={index}>{part.code}</code>))}
    </p>
  );
}

interface ExpectationStatsProps {
  readonly subscription: Subscription;
  readonly health: SubscriptionHealth;
}

/** Whether the expected events have come, for an element with the class "stats". Empty if the subscription expects none. */
export function ExpectationStats({ subscription, health }: ExpectationStatsProps) {
  const { name, expect, expectEvery } = subscription;
  const { lastMatchTime, silent, overdue, catchUp } = health;
  return (
    <>
      {expectEvery && (
        <Stat
          label="Last match"
          value={lastMatchTime ? <Time value={lastMatchTime} relative /> : "None yet"}
          tone={silent ? "warning" : undefined}
          note={lastMatchTime ? <Time value={lastMatchTime} /> : "Since the expectation was set"}
        />
      )}
      {expect && (
        <>
          <Stat
            label="Overdue"
            value={formatOverdue(subscription)}
            tone={overdue > 0n ? "warning" : undefined}
            href={href("/subscriptions", { name })}
            note={catchUp ? "Past events are still being read" : "No follow-up by the deadline"}
          />
          <Stat label="Waiting" value={formatScheduled(subscription)} note="Checked at their deadlines" />
        </>
      )}
    </>
  );
}
