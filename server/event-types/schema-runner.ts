import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { Code, type ConnectError } from "@connectrpc/connect";
import { type CloudEvent } from "#core/event.ts";
import { type Result } from "#core/reason.ts";
import { declaredKind, readPayload } from "#core/payload/read.ts";
import { reject } from "#core/violations.ts";
import { toConnectError } from "../rpc/errors.ts";
import { createSemaphore, type SemaphoreOptions } from "#runtime/semaphore.ts";
import type { Mismatch } from "#json-schema/compile.ts";
import type { Jobs, Payload } from "./schema-thread.ts";

/** The size limit of a schema, in bytes. */
export const MAX_SCHEMA_BYTES: number = 512 * 1024;

/** The number of threads and their queue, and the time and memory that a job may take. */
export interface SchemaLimits extends SemaphoreOptions {
  readonly deadlineMs: number;
  readonly heapMb: number;
}

const LIMITS: SchemaLimits = { concurrency: 2, queue: 100, waitMs: 5_000, deadlineMs: 3_000, heapMb: 256 };

/**
 * Runs schemas, which are untrusted, in worker threads. The threads start when they are first needed. The methods throw
 * a ConnectError with SCHEMA_CAPACITY or SCHEMA_TOO_COMPLEX.
 */
export interface SchemaRunner extends AsyncDisposable {
  /**
   * Returns the mismatches of each of the first payloads: as many as take about 100 ms, and at least one if there are
   * any. An invalid schema is a violation on the field "schema".
   */
  check(
    schema: string,
    payloads: readonly Payload[],
    signal: AbortSignal,
  ): Promise<Result<readonly (readonly Mismatch[])[]>>;
  /** Infers a schema from those payloads that are JSON. */
  infer(payloads: readonly Payload[], signal: AbortSignal): Promise<ReturnType<Jobs["infer"]>>;
}

/** The data of an event as the runner takes it. */
export function payloadOf(event: CloudEvent): Payload {
  return declaredKind(event) === "json" ? readPayload(event)!.text : undefined;
}

/** Creates a runner. Dispose of it to stop its threads. */
export function createSchemaRunner(limits: SchemaLimits = LIMITS): SchemaRunner {
  const semaphore = createSemaphore(limits);
  const idle: Worker[] = [];

  async function run<Name extends keyof Jobs>(
    signal: AbortSignal,
    name: Name,
    ...args: Parameters<Jobs[Name]>
  ): Promise<ReturnType<Jobs[Name]>> {
    using permit = await semaphore.acquire(signal);
    if (permit === undefined) throw schemaCapacityReached();
    const thread = idle.pop() ?? (await startThread(limits));
    const deadline = AbortSignal.timeout(limits.deadlineMs);
    try {
      thread.postMessage([name, args]);
      const [result] = await once(thread, "message", { signal: deadline });
      idle.push(thread);
      return result as ReturnType<Jobs[Name]>;
    } catch (error) {
      await thread.terminate();
      const { name: kind, code } = error as NodeJS.ErrnoException;
      const isExhausted = deadline.aborted || kind === "RangeError" || code === "ERR_WORKER_OUT_OF_MEMORY";
      throw isExhausted ? tooComplex(limits) : error;
    }
  }

  return {
    async check(schema, payloads, signal) {
      if (Buffer.byteLength(schema) > MAX_SCHEMA_BYTES)
        return reject("schema", "INVALID_SCHEMA", `A schema can have at most ${MAX_SCHEMA_BYTES} bytes.`);
      const value = await run(signal, "check", schema, payloads);
      return typeof value === "string" ? reject("schema", "INVALID_SCHEMA", value) : { ok: true, value };
    },
    infer: (payloads, signal) => run(signal, "infer", payloads, MAX_SCHEMA_BYTES),
    async [Symbol.asyncDispose]() {
      await Promise.all(idle.splice(0).map((thread) => thread.terminate()));
    },
  };
}

async function startThread({ heapMb }: SchemaLimits): Promise<Worker> {
  const thread = new Worker(new URL("./schema-thread.ts", import.meta.url), {
    resourceLimits: { maxOldGenerationSizeMb: heapMb },
  });
  // An error that comes after the deadline has no other listener, and would end the process.
  thread.on("error", () => {}).unref();
  await once(thread, "message");
  return thread;
}

/** The error for a call that finds too many others running schemas or reading events for one. */
export function schemaCapacityReached(): ConnectError {
  const message = "Too many schema checks are running. Retry later.";
  return toConnectError({ code: Code.Unavailable, reason: "SCHEMA_CAPACITY", message, retryAfterMs: 1_000 });
}

function tooComplex({ deadlineMs, heapMb }: SchemaLimits): ConnectError {
  const message = `The schema needs more than ${deadlineMs / 1_000} seconds or ${heapMb} MB for one payload, or the payload is nested too deeply. Simplify the schema.`;
  return toConnectError({ code: Code.FailedPrecondition, reason: "SCHEMA_TOO_COMPLEX", message });
}
