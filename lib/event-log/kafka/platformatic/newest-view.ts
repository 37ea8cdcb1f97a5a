import { type Base, type Broker, type ConnectionPool, type metadataV12 } from "@platformatic/kafka";

import { pause } from "../../waiting.ts";
import { shuffled } from "./client.ts";
import { describeTopic, getApi } from "./library.ts";

const INTERVAL_MS = 5_000;

/**
 * Keeps a client from taking its metadata from a stale broker, until the signal is aborted. The library always asks the same
 * broker, and a stale leader answers fetches without an error. So this asks a random broker for a second opinion, and makes
 * the client ask that broker first if it knows a later leader epoch.
 */
export async function followNewestView(client: Base, topic: string, signal: AbortSignal): Promise<void> {
  const pool = client.connections;
  const connect = pool.getFirstAvailable.bind(pool);
  let preferred: Broker[] = [];
  pool.getFirstAvailable = ((brokers, callback) =>
    connect([...preferred, ...brokers], callback)) as ConnectionPool["getFirstAvailable"];

  async function compare(): Promise<void> {
    const { cluster, topic: own } = await describeTopic(client, topic, false);
    if (cluster.brokers.size < 2) return;
    const other = shuffled(cluster.brokers.values())[0]!;
    const metadata = await getApi<typeof metadataV12.api>(client, "Metadata");
    const { topics } = await metadata.async(await pool.get(other), [topic], false, false);
    const isNewer = topics[0]?.partitions.some(
      ({ partitionIndex, leaderEpoch }) =>
        leaderEpoch > (own.partitions[partitionIndex]?.leaderEpoch ?? Infinity),
    );
    if (isNewer) preferred = [other];
  }

  for (await pause(INTERVAL_MS, signal); !signal.aborted; await pause(INTERVAL_MS, signal)) {
    // Not awaited, so that a hung broker delays no comparison. It may be the preferred one, and fetching reports any outage.
    compare().catch(() => (preferred = []));
  }
}
