import { connect, isIP, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";

import type { ISocketFactory, Kafka, LogEntry } from "kafkajs";

import { type Logger } from "#runtime/log.ts";

import { type ConnectionOptions, tlsOptions } from "../connection.ts";
import { countProduceRequests } from "../producer/request-counter.ts";
import { kafkajs } from "./library.ts";
import { saslOptions } from "./sasl.ts";

/**
 * How long before its session expires a connection logs in again. With the default of 10 s, it would do so for every
 * request once a token has less than that left.
 */
const REAUTHENTICATION_MS = 2_000;

/** A kafkajs client whose sockets can be closed from outside. */
export interface Client {
  readonly kafka: Kafka;
  /**
   * The number of Produce requests written to a socket. A request that was never written was definitely not published.
   */
  readonly produceRequests: number;
  readonly isDestroyed: boolean;
  /** Closes all sockets and blocks new ones, so that operations still in progress cannot send anything. */
  destroy(): void;
}

/**
 * Creates a client that connects on first use. `retries` is how many times kafkajs retries a failed request (0.1 to 1 s
 * apart), for example while a coordinator is loading.
 */
export function createClient(options: ConnectionOptions, retries: number, log: Logger): Client {
  const sockets = new Set<Socket>();
  let produceRequests = 0;
  let destroyed = false;

  const socketFactory: ISocketFactory = ({ host, port, onConnect }) => {
    if (destroyed) throw new Error("the client was closed");
    const target = { host, port };
    const name = isIP(host) === 0 ? { servername: host } : {};
    const socket = options.tls
      ? connectTls({ ...target, ...name, ...tlsOptions(options.tls) }, onConnect)
      : connect(target, onConnect);
    socket.setKeepAlive(true, 60_000).setNoDelay(true);
    sockets.add(socket);
    socket.once("close", () => sockets.delete(socket));
    countProduceRequests(socket, () => (produceRequests += 1));
    return socket;
  };

  const kafka = new kafkajs.Kafka({
    brokers: [...new Set(options.brokers)],
    clientId: options.clientId,
    ...(options.sasl && { sasl: saslOptions(options.sasl, options.requestTimeoutMs) }),
    reauthenticationThreshold: REAUTHENTICATION_MS,
    connectionTimeout: options.connectTimeoutMs,
    authenticationTimeout: options.requestTimeoutMs,
    requestTimeout: options.requestTimeoutMs,
    retry: { retries, initialRetryTime: 100, maxRetryTime: 1_000 },
    socketFactory,
    logLevel: kafkajs.logLevel.INFO,
    logCreator: () => (entry) => logEntry(log, entry),
  });

  return {
    kafka,
    get produceRequests() {
      return produceRequests;
    },
    get isDestroyed() {
      return destroyed;
    },
    destroy() {
      destroyed = true;
      for (const socket of sockets) socket.destroy(new Error("the client was closed"));
    },
  };
}

/**
 * Logs at debug level: kafkajs logs errors that it then retries, and real failures reach the adapters, which log them.
 */
function logEntry(log: Logger, { namespace, label, log: line }: LogEntry): void {
  log.debug(line.message, { kafkajs: { ...line, namespace, level: label } });
}
