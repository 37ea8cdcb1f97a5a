import { useQuery } from "@tanstack/react-query";
import { Link } from "wouter";

import { findFailedDelivery } from "#frontend/deliveries/find-failed.ts";
import { api } from "../admin/clients.ts";
import { useMissingScope } from "../auth/session.ts";
import { href } from "../lib/url-state.ts";
import { subscriptionLabel, subscriptionOf } from "../subscriptions/names.ts";
import { Notice } from "../ui/feedback.tsx";

/** Points to failed deliveries, if there are any and the token may read them. */
export function FailedDeliveriesNotice() {
  const { data: name } = useQuery({
    queryKey: ["failed delivery"],
    queryFn: async () => (await findFailedDelivery(api)) ?? null,
    enabled: useMissingScope("subscriptions.read") === undefined,
  });
  if (!name) return null;
  return (
    <Notice>
      <strong>Some deliveries have failed.</strong> They are not dead letters, and are kept with their
      subscription. See{" "}
      <Link href={href("/subscriptions", { name: subscriptionOf(name), state: "failed" })}>
        the failed deliveries of {subscriptionLabel(name)}
      </Link>
      , which has the latest failure.
    </Notice>
  );
}
