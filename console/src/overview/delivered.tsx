import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@tanstack/react-query";

import { api } from "../admin/clients.ts";
import { useMissingScope } from "../auth/session.ts";
import { formatCount, plural } from "../lib/format.ts";
import { Stat } from "../ui/details.tsx";

/** How many deliveries of all subscriptions succeeded in the last hours, and how many attempts failed. */
export function DeliveredStat({ hours }: { readonly hours: number }) {
  const missingScope = useMissingScope("subscriptions.read");
  const { data, isError } = useQuery({
    queryKey: ["delivered", hours],
    queryFn: ({ signal }) =>
      api.subscriptions.getSubscriptionStats(
        { name: "tenants/-/subscriptions/-", since: timestampFromMs(Date.now() - hours * 3_600_000) },
        { signal },
      ),
    enabled: missingScope === undefined,
    refetchInterval: 15_000,
  });
  const stat = { label: "Delivered", href: "/subscriptions" };
  if (isError) return <Stat {...stat} value="Unknown" note="Could not be checked" />;
  if (data === undefined) return <Stat {...stat} value="—" note={missingScope ?? "Loading…"} />;
  const sum = (field: "succeeded" | "failed"): bigint =>
    data.buckets.reduce((total, bucket) => total + bucket[field], 0n);
  return (
    <Stat
      {...stat}
      value={formatCount(sum("succeeded"))}
      note={`To all subscriptions, with ${plural(sum("failed"), "failed attempt")}`}
    />
  );
}
