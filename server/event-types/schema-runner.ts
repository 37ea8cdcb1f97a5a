import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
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
  /** A job that needs more CPU time is too complex. */
  readonly cpuMs: number;
  /** A job that has neither finished nor used its CPU time by then was starved, and can be retried. */
  readonly deadlineMs: number;
  readonly heapMb: number;
}

const LIMITS: SchemaLimits = {
  concurrency: 2,
  queue: 100,
  waitMs: 5_000,
  cpuMs: 3_000,
  deadlineMs: 20_000,
  heapMb: 256,
};
const CPU_POLL_MS = 100;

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
    const ended = new AbortController();
    try {
      thread.postMessage([name, args]);
      const [result] = await Promise.race([
        once(thread, "message", { signal: deadline }),
        limitCpu(thread, limits, ended.signal),
      ]);
      idle.push(thread);
      return result as ReturnType<Jobs[Name]>;
    } catch (error) {
      const { name: kind, code, cause } = error as NodeJS.ErrnoException;
      await thread.terminate();
      if (kind === "RangeError" || code === "ERR_WORKER_OUT_OF_MEMORY") throw tooComplex(limits);
      throw deadline.aborted && cause === deadline.reason
        ? schemaCapacityReached("The server is too busy to check the schema in time.")
        : error;
    } finally {
      ended.abort();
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

/** Rejects once the thread has used a job's CPU time. Counting starts at the first poll, so a quick job costs nothing. */
async function limitCpu(thread: Worker, limits: SchemaLimits, signal: AbortSignal): Promise<never> {
  let startMs: number | undefined;
  for (;;) {
    await sleep(CPU_POLL_MS, undefined, { signal });
    // A thread that is out of memory stops answering before it reports that.
    const usage = await thread.cpuUsage().catch(() => undefined);
    if (usage === undefined) continue;
    const usedMs = (usage.user + usage.system) / 1_000;
    startMs ??= usedMs;
    if (usedMs - startMs > limits.cpuMs) throw tooComplex(limits);
  }
}

/** The error for a call that finds too many others running schemas or reading events for one. */
export function schemaCapacityReached(cause = "Too many schema checks are running."): ConnectError {
  const message = `${cause} Retry later.`;
  return toConnectError({ code: Code.Unavailable, reason: "SCHEMA_CAPACITY", message, retryAfterMs: 1_000 });
}

function tooComplex({ cpuMs, heapMb }: SchemaLimits): ConnectError {
  const message = `The schema needs more than ${cpuMs / 1_000} seconds of CPU time or ${heapMb} MB for one payload, or the payload is nested too deeply. Simplify the schema.`;
  return toConnectError({ code: Code.FailedPrecondition, reason: "SCHEMA_TOO_COMPLEX", message });
}
