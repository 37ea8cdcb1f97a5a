import { type Share } from "../tenants/shares.ts";

/** A dashboard starts all its aggregations at once, so they wait much longer than other calls. Grafana gives up after a minute. */
export const AGGREGATION_WAIT_MS = 30_000;
/** A viewer's whole call has ten seconds, and must have time left to read. */
const VIEWER_WAIT_MS = 5_000;

/** How long an aggregation may wait for the server's permits, and again for its memory. */
export function aggregationWaitMs(share: Share): number {
  return share !== "operator" && share.filter !== undefined ? VIEWER_WAIT_MS : AGGREGATION_WAIT_MS;
}
