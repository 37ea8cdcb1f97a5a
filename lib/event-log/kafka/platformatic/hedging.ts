import { callbackify, promisify } from "node:util";

import {
  type Broker,
  type Connection,
  type ConnectionPool,
  MultipleErrors,
  ResponseError,
} from "@platformatic/kafka";

import { askAnyBroker } from "../any-broker.ts";

/** The only part of a connection that the library's protocol APIs use. Its last argument is a callback. */
interface Sending {
  readonly send: (...request: never[]) => void;
}

/**
 * Returns a connection to whichever of the brokers answers, which hedges each request with `askAnyBroker`. Rejects if no
 * broker accepts a connection.
 */
export async function connectToAny(pool: ConnectionPool, brokers: readonly Broker[]): Promise<Connection> {
  const any = { brokers, addressOf: (broker: Broker) => broker };
  await askAnyBroker({
    ...any,
    ask: (broker) => pool.get(broker),
    combine: (errors) => new MultipleErrors("Cannot connect to any broker.", errors),
  });
  const send = (...request: never[]): Promise<unknown> =>
    askAnyBroker({
      ...any,
      async ask(broker) {
        const connection: Sending = await pool.get(broker);
        return promisify(connection.send).apply(connection, request as []);
      },
      isAnswer: (error) => error instanceof ResponseError,
      combine: (errors) => new MultipleErrors("No broker responded.", errors),
    });
  return { send: callbackify(send) } satisfies Sending as unknown as Connection;
}

/** The library would send all its requests for metadata and coordinators to the first broker that accepts a connection. */
export function hedgeRequests(pool: ConnectionPool): void {
  const connect = callbackify((brokers: Broker[]) => connectToAny(pool, brokers));
  pool.getFirstAvailable = connect as ConnectionPool["getFirstAvailable"];
}
