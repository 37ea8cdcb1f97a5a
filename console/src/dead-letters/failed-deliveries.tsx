import { useQuery } from "@tanstack/react-query";
import { Link } from "wouter";

import { listFailedSubscriptions } from "#frontend/deliveries/find-failed.ts";
import { api } from "../admin/clients.ts";
import { useMissingScope } from "../auth/session.ts";
import { href } from "../lib/url-state.ts";
import { subscriptionLabel } from "../subscriptions/names.ts";
import { Notice } from "../ui/feedback.tsx";

const MAX_NAMED = 10;

/** Points to the subscriptions that have failed deliveries, if there are any and the token may read them. */
export function FailedDeliveriesNotice() {
  const { data } = useQuery({
    queryKey: ["failed subscriptions"],
    queryFn: () => listFailedSubscriptions(api),
    enabled: useMissingScope("subscriptions.read") === undefined,
  });
  if (data === undefined || data.names.length === 0) return null;
  const { names, isComplete } = data;
  return (
    <Notice>
      <strong>Some deliveries have failed.</strong> They are not dead letters, and are kept with their
      subscription. See{" "}
      {names.slice(0, MAX_NAMED).map((name, index) => (
        <span key={name}>
          {index > 0 && ", "}
          <Link href={href("/subscriptions", { name, state: "failed" })}>
            the failed deliveries of {subscriptionLabel(name)}
          </Link>
        </span>
      ))}
      .{" "}
      {(names.length > MAX_NAMED || !isComplete) && (
        <>
          Other <Link href="/subscriptions">subscriptions</Link> may have some too.
        </>
      )}
    </Notice>
  );
}
