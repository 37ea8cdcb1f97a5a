import { callbackify, promisify } from "node:util";

import {
  type Broker,
  type Connection,
  type ConnectionPool,
  MultipleErrors,
  ResponseError,
} from "@platformatic/kafka";
import { metadataV12 } from "@platformatic/kafka/apis";

import { askAnyBroker } from "../any-broker.ts";
import { readCurrentMetadata } from "../current-metadata.ts";

/** The only part of a connection that the library's protocol APIs use. Its first argument is the API key, and its last a callback. */
interface Sending {
  readonly send: (...request: never[]) => void;
}

/**
 * Returns a connection to whichever of the brokers answers, which hedges each request with `askAnyBroker`, and compares
 * metadata with `readCurrentMetadata`. Rejects if no broker accepts a connection.
 */
export async function connectToAny(pool: ConnectionPool, brokers: readonly Broker[]): Promise<Connection> {
  const any = { brokers, addressOf: (broker: Broker) => broker };
  await askAnyBroker({
    ...any,
    ask: (broker) => pool.get(broker),
    combine: (errors) => new MultipleErrors("Cannot connect to any broker.", errors),
  });
  function send(...request: unknown[]): Promise<unknown> {
    async function ask<T>(broker: Broker): Promise<T> {
      const connection: Sending = await pool.get(broker);
      return promisify(connection.send).apply(connection, request as []) as Promise<T>;
    }
    const hedged = {
      ...any,
      isAnswer: (error: unknown) => error instanceof ResponseError,
      combine: (errors: Error[]) => new MultipleErrors("No broker responded.", errors),
    };
    return request[0] === metadataV12.api.key
      ? readCurrentMetadata<Broker, metadataV12.MetadataResponse>({ ...hedged, ask, askListed: ask })
      : askAnyBroker({ ...hedged, ask });
  }
  return { send: callbackify(send) } satisfies Sending as unknown as Connection;
}

/** The library would send all its requests for metadata and coordinators to the first broker that accepts a connection. */
export function hedgeRequests(pool: ConnectionPool): void {
  const connect = callbackify((brokers: Broker[]) => connectToAny(pool, brokers));
  pool.getFirstAvailable = connect as ConnectionPool["getFirstAvailable"];
}
