import { type ClusterHealth } from "#event-store/index.ts";
import { type Probe } from "#runtime/service.ts";

import { type ServerProcess } from "../context.ts";

const STATUSES = ["green", "yellow", "red", "unreachable"] as const;

/** Returns the cluster's probe for /readyz, and reports what it last found in a note and a gauge. */
export function watchCluster(
  readHealth: () => Promise<ClusterHealth>,
  { resources, telemetry }: ServerProcess,
): { readonly probe: Probe; readonly note: () => string | undefined } {
  let last: ClusterHealth | undefined;
  resources.use(
    telemetry.observe("weir.opensearch.status", () =>
      last === undefined ? [] : STATUSES.map((status) => [{ status }, Number(status === last!.status)]),
    ),
  );
  return { probe: async () => (last = await readHealth()).reason, note: () => last?.note };
}
