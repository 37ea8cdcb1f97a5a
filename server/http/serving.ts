import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { Code, type ConnectError } from "@connectrpc/connect";
import { type Logger } from "#runtime/log.ts";
import { type Service } from "#runtime/service.ts";
import { toConnectError } from "../rpc/errors.ts";
import { type RequestHandler } from "./exchange.ts";
import { type Listener, listen, type ListenerOptions } from "./listener.ts";

/** Options of {@link createServing}. Times are in milliseconds. */
export interface ServingOptions {
  readonly name: string;
  readonly listener: ListenerOptions;
  readonly handler: RequestHandler;
  /**
   * How long to keep accepting connections after shutdown begins, so that load balancers notice the failing readiness.
   */
  readonly stopDelayMs: number;
  /** How long in-flight requests may take to finish. */
  readonly drainTimeoutMs: number;
  /** Aborted with a SHUTTING_DOWN error when the remaining requests must end. */
  readonly shutdown: AbortController;
  readonly log: Logger;
}

/** A service that listens on a port. */
export interface Serving extends Service {
  /** undefined until the port is open. */
  readonly listener: Listener | undefined;
}

/** Extra time to send the error responses of aborted requests. */
const FLUSH_MS = 500;

/**
 * Serves a port. On shutdown it waits for `stopDelayMs`, stops accepting connections, and drains in-flight requests.
 * Those that do not finish in time fail with SHUTTING_DOWN.
 */
export function createServing(options: ServingOptions): Serving {
  const { name, log, shutdown, drainTimeoutMs } = options;
  const ready = Promise.withResolvers<void>();
  let listener: Listener | undefined;
  return {
    name,
    ready: ready.promise,
    async run(signal) {
      try {
        listener = await listen(options.listener, options.handler);
      } catch (error) {
        // The process reports the rejection of `run`, so this one needs no handler.
        ready.promise.catch(() => undefined);
        ready.reject(error);
        throw error;
      }
      const { host } = options.listener;
      log.info("Listening", { on: name, host, port: listener.port, tls: options.listener.tls !== undefined });
      ready.resolve();
      if (!signal.aborted) await once(signal, "abort");
      await sleep(options.stopDelayMs);
      const timer = setTimeout(() => shutdown.abort(shuttingDown()), drainTimeoutMs);
      await listener.close(drainTimeoutMs + FLUSH_MS);
      clearTimeout(timer);
    },
    get listener() {
      return listener;
    },
  };
}

/** The error for a call that is still in flight when the server stops. */
export function shuttingDown(): ConnectError {
  return toConnectError({
    code: Code.Unavailable,
    reason: "SHUTTING_DOWN",
    message: "The server is shutting down. Retry the call.",
    retryAfterMs: 1_000,
  });
}
