import { Code } from "@connectrpc/connect";
import { KafkaError } from "#kafka/ports.ts";
import { abortErrorOf } from "../http/deadlines.ts";
import { toConnectError } from "./errors.ts";
import { toReadError } from "./read-errors.ts";
import { type SchemaWatch } from "../health/schema-watch.ts";
import { type Semaphore } from "../semaphore.ts";

const RETRY_AFTER_MS = 1_000;

/**
 * Runs a call of an admin service in its turn.
 *
 * @throws ConnectError for every failure that a caller is told of.
 */
export type AdminLimiter = <T>(signal: AbortSignal, work: () => Promise<T>) => Promise<T>;

/** The turns of all admin services, on the database whose schema is watched. */
export function createAdminLimiter(semaphore: Semaphore, schema: Pick<SchemaWatch, "behind">): AdminLimiter {
  return async (signal, work) => {
    try {
      using permit = await semaphore.acquire(signal);
      if (permit === undefined) throw capacityReached();
      return await work();
    } catch (error) {
      if (signal.aborted) throw abortErrorOf(signal);
      throw toKafkaError(error) ?? toReadError(error, schema.behind) ?? error;
    }
  };
}

/** The error of a call of an admin service that finds no place. */
export function capacityReached(): Error {
  return toConnectError({
    code: Code.Unavailable,
    reason: "ADMIN_CAPACITY",
    message: "As many calls of admin services run and wait as this server allows. Try again.",
    metadata: { setting: "WEIR_ADMIN_CONCURRENCY" },
    retryAfterMs: RETRY_AFTER_MS,
  });
}

function toKafkaError(error: unknown): Error | undefined {
  if (!(error instanceof KafkaError)) return undefined;
  return toConnectError(
    {
      code: Code.Unavailable,
      reason: "KAFKA_UNAVAILABLE",
      message: "Kafka does not answer at the moment, so nothing was done. Try again.",
      retryAfterMs: RETRY_AFTER_MS,
    },
    error,
  );
}
