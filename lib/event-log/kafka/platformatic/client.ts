import { type Socket } from "node:net";

import {
  type Base,
  type BaseOptions,
  type Broker,
  type Connection,
  ConnectionPool,
  type SASLMechanismValue,
  type SASLOptions,
} from "@platformatic/kafka";

import { type SaslLogin } from "#runtime/settings/event-log/kafka-login.ts";

import { type ConnectionOptions, tlsOptions } from "../connection.ts";
import { bearerToken, extensionsOf, rejectionOf } from "../login/bearer.ts";
import { countProduceRequests } from "../producer/request-counter.ts";
import { isProtocolError } from "./errors.ts";
import { hedgeRequests } from "./hedging.ts";

/** A handle for closing a client's sockets from outside. */
export interface Sockets {
  /**
   * The number of Produce requests written to a socket. A request that was never written was definitely not published.
   */
  readonly produceRequests: number;
  /** Closes all sockets and blocks new ones, so that operations still in progress cannot send anything. */
  destroy(): void;
}

/** Builds the library's client options. `retries` is how many times a failed request is retried, 0.1 to 1 s apart. */
export function clientOptions(options: ConnectionOptions, retries: number): BaseOptions {
  const { brokers, clientId, tls, sasl, connectTimeoutMs, requestTimeoutMs } = options;
  return {
    // The library always tries the first broker first. Shuffling spreads the clients over the brokers.
    bootstrapBrokers: shuffled(brokers),
    clientId,
    connectTimeout: connectTimeoutMs,
    requestTimeout: requestTimeoutMs,
    timeout: requestTimeoutMs,
    retries,
    retryDelay,
    ...(tls && { tls: tlsOptions(tls) }),
    ...(sasl && { sasl: saslOptions(sasl, requestTimeoutMs) }),
  };
}

function saslOptions(login: SaslLogin, timeoutMs: number): SASLOptions {
  if ("password" in login) {
    const { mechanism, username, password } = login;
    return { mechanism: mechanism.toUpperCase() as SASLMechanismValue, username, password };
  }
  return {
    mechanism: "OAUTHBEARER",
    token: () => bearerToken(login, timeoutMs),
    oauthBearerExtensions: extensionsOf(login),
    authBytesValidator: (reply, callback) => callback(rejectionOf(reply) ?? null, reply),
  };
}

function retryDelay(_client: object, _what: string, attempt: number, _retries: number, error: Error): number {
  // Another broker may know the topic. If none does, the caller backs off.
  if (isProtocolError(error, "UNKNOWN_TOPIC_OR_PARTITION")) return 0;
  return Math.min(100 * 2 ** (attempt - 1), 1_000);
}

/** Tracks a client's sockets, and hedges the requests that any broker can answer. Call it before the client is used. */
export function ownSockets(client: Base): Sockets {
  hedgeRequests(client.connections);
  return watchPool(client.connections);
}

/**
 * Opens a separate connection pool for long-polling requests, which would block other requests on a shared connection.
 */
export function openPool(options: BaseOptions): Sockets & { get(broker: Broker): Promise<Connection> } {
  const pool = new ConnectionPool(options.clientId, options);
  const sockets = watchPool(pool);
  return { get: (broker) => pool.get(broker), produceRequests: 0, destroy: () => sockets.destroy() };
}

function watchPool(pool: ConnectionPool): Sockets {
  const connections = new Set<Connection>();
  let produceRequests = 0;
  pool.on("connecting", ({ connection }) => {
    connections.add(connection);
    connection.once("close", () => connections.delete(connection));
    // Callers see the error through their requests. Without a listener it would crash the process.
    connection.on("error", () => {});
    connection.once("connect", () => {
      connection.socket.setKeepAlive(true, 60_000);
      countProduceRequests(connection.socket, () => (produceRequests += 1));
    });
  });
  return {
    get produceRequests() {
      return produceRequests;
    },
    destroy() {
      // Closing the pool blocks new connections, but existing ones would still flush pending writes.
      pool.close().catch(() => {});
      for (const { socket } of connections) {
        // There is no socket if creating it failed, for example because of unreadable certificates.
        (socket as Socket | undefined)?.destroy(new Error("the client was closed"));
      }
    },
  };
}

/** Returns the items in random order. */
export function shuffled<T>(items: Iterable<T>): T[] {
  return Array.from(items, (item) => ({ item, rank: Math.random() }))
    .toSorted((a, b) => a.rank - b.rank)
    .map(({ item }) => item);
}
