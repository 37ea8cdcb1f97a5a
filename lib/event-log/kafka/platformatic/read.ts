import { type Base, protocolErrorsCodesById } from "@platformatic/kafka";

import { type AdminSession, MEMBERSHIP } from "../adapter.ts";
import { type ConnectionOptions } from "../connection.ts";
import { ThrottledError } from "../../errors.ts";
import { KafkaError } from "../errors.ts";
import { clientOptions, openPool } from "./client.ts";
import { fetchFrom, getFetchApi, OFFSET_OUT_OF_RANGE, TRANSIENT_ERRORS } from "./fetch.ts";
import { toFetched } from "./fetched.ts";
import { describeTopic } from "./library.ts";

/** Reads partitions at any offset without joining a group. */
export interface Reader extends Pick<AdminSession, "readFrom"> {
  destroy(): void;
}

/** Creates a reader on the library's Fetch API. `client` provides cluster metadata. */
export function createReader(client: Base, connection: ConnectionOptions): Reader {
  const pool = openPool(clientOptions(connection, 0));
  return {
    async readFrom(of, offset, maxBytes, brokerId) {
      for (let attempt = 1; ; attempt += 1) {
        // Refresh metadata on retries, in case the leader has moved or the partition was just added.
        const { cluster, topic } = await describeTopic(client, of.topic, attempt > 1);
        if (attempt === 1 && of.partition >= topic.partitions.length) continue;
        const broker = cluster.brokers.get(brokerId ?? topic.partitions[of.partition]?.leader ?? -1);
        if (broker === undefined) throw new KafkaError(`partition ${of.partition} has no leader`);
        const response = await fetchFrom(await getFetchApi(client), await pool.get(broker), topic, {
          topic: of.topic,
          offsets: new Map([[of.partition, offset]]),
          maxWaitMs: 0,
          maxBytes,
          partitionMaxBytes: maxBytes,
        });
        const found = response.partitions[0];
        if (found === undefined && response.throttleMs > 0) throw new ThrottledError(response.throttleMs);
        const errorCode = found?.errorCode ?? response.errorCode;
        if (errorCode === OFFSET_OUT_OF_RANGE) return undefined;
        if (errorCode === 0 && found !== undefined) return toFetched(of, offset, found);
        if (!TRANSIENT_ERRORS.has(errorCode) || attempt > MEMBERSHIP.retries)
          throw new KafkaError(
            `fetch failed with ${protocolErrorsCodesById[errorCode] ?? `Kafka error code ${errorCode}`}`,
          );
      }
    },
    destroy: () => pool.destroy(),
  };
}
