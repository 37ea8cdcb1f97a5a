import { useQuery } from "@connectrpc/connect-query";

import { AccountingService } from "#gen/weir/admin/v1/accounting_pb.ts";
import { useMissingScope } from "../auth/session.ts";
import { formatBytes, plural } from "../lib/format.ts";
import { Details } from "../ui/details.tsx";
import { Panel } from "../ui/panel.tsx";
import { Time } from "../ui/time.tsx";

/** The size of the event store, if the token may read it. */
export function Storage() {
  const enabled = useMissingScope("admin.read") === undefined;
  const query = useQuery(AccountingService.method.getStorage, {}, { enabled, refetchInterval: 60_000 });
  if (!enabled) return null;
  return (
    <Panel title="Storage" query={query}>
      {({
        bytes,
        databaseBytes,
        bytesPerDay,
        oldestEventTime,
        heldEvents,
        detachedPartitions,
        detachedBytes,
        retention,
      }) => (
        <Details
          items={[
            ["Stored", formatBytes(bytes)],
            ["Whole database", databaseBytes > 0n ? formatBytes(databaseBytes) : ""],
            ["Daily growth", formatBytes(bytesPerDay)],
            ["Oldest event", <Time key="oldest" value={oldestEventTime} />],
            ["Retention", retention],
            ["Kept for deliveries", heldEvents > 0n ? plural(heldEvents, "expired event") : ""],
            [
              "Detached",
              detachedPartitions > 0
                ? `${formatBytes(detachedBytes)} in ${plural(detachedPartitions, "partition")}`
                : "",
            ],
          ]}
        />
      )}
    </Panel>
  );
}
