import { Link } from "wouter";

import { forRequest } from "#core/filter/text.ts";
import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { isExpectation } from "#frontend/deliveries/expectations.ts";
import { tenantIdIn } from "#sdk/index.ts";
import { href } from "../lib/url-state.ts";
import { Details } from "../ui/details.tsx";
import { Panel } from "../ui/panel.tsx";
import { Time } from "../ui/time.tsx";
import { destinationOf } from "./destinations/kinds.ts";
import { formatExact } from "./destinations/values.ts";
import { retryDetails } from "./form/retry.tsx";
import { ownEvents } from "./names.ts";

/** A subscription's settings, read-only. */
export function Settings({ subscription }: { readonly subscription: Subscription }) {
  const { description, filter, ordered, retry, expect, createTime, updateTime } = subscription;
  const { label, details } = destinationOf(subscription);
  const hasDestination = !isExpectation(subscription);
  const worker = subscription.health?.worker;
  return (
    <div className="columns">
      <Panel
        title="Subscription"
        actions={
          <Link
            href={href("/events", { filter: ownEvents(forRequest(filter), tenantIdIn(subscription.name)) })}
          >
            View matching events
          </Link>
        }
      >
        <Details
          items={[
            ["Description", description],
            ["Filter", filter === "" ? "Every event" : <code>{filter}</code>],
            ["Order", hasDestination ? (ordered ? "In order for each partition key" : "Any order") : ""],
            ["Delay", formatExact(subscription.delay)],
            ...(retry ? retryDetails(retry) : []),
            ["Failure events", subscription.failureEvents ? "One for each permanent failure" : ""],
            ["Late after", formatExact(subscription.lateAfter)],
            ["Event expected every", formatExact(subscription.expectEvery)],
            ["Follow-up", expect && <code>{expect.filter}</code>],
            ["Expected within", formatExact(expect?.within)],
            ["Matched by", expect && <code>{expect.match}</code>],
            ["Created", <Time value={createTime} />],
            ["Updated", <Time value={updateTime} />],
          ]}
        />
      </Panel>
      {hasDestination && (
        <Panel title={label}>
          <Details items={[...details(), ["Worker", worker && <code>{worker}</code>]]} />
        </Panel>
      )}
    </div>
  );
}
