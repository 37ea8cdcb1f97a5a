import { parentPort } from "node:worker_threads";
import { compileSchema, InvalidSchemaError, type Mismatch, type Validate } from "#json-schema/compile.ts";
import { inferSchema, thinOut } from "./infer.ts";

// The script of the worker threads that schema-runner.ts starts. It says that it is ready, then answers each job.

/** The text of an event's data, or undefined if it is absent or not declared as JSON. */
export type Payload = string | undefined;

/** The jobs, by name. */
export type Jobs = typeof JOBS;

/** A job returns what it has after this long, so that the time limits apply to one payload and other callers get a turn. */
const TURN_MS = 100;
/** The total length of the schemas that are kept compiled. */
const MAX_CACHED_LENGTH = 2_000_000;
const MAX_INFERRED_VALUES = 1_000_000;
const NOT_JSON: readonly Mismatch[] = [{ field: "data", description: "Is missing, or is not JSON." }];

const JOBS = {
  /** Returns the mismatches of the first payloads, at least one if there are any, or why the schema is invalid. */
  check(schema: string, payloads: readonly Payload[]): (readonly Mismatch[])[] | string {
    const validate = compileOnce(schema);
    if (typeof validate === "string") return validate;
    const results: (readonly Mismatch[])[] = [];
    const end = performance.now() + TURN_MS;
    for (const payload of payloads) {
      const data = parse(payload);
      results.push(data === undefined ? NOT_JSON : validate(data));
      if (performance.now() > end) break;
    }
    return results;
  },

  /** Infers a schema from those payloads that are JSON. */
  infer(payloads: readonly Payload[], maxBytes: number): { schema: string; sampled: number } {
    const texts = payloads.filter((payload) => payload !== undefined);
    const values = thinOut(texts, MAX_INFERRED_VALUES)
      .map(parse)
      .filter((value) => value !== undefined);
    return { schema: inferSchema(values, maxBytes), sampled: values.length };
  },
};

const compiled = new Map<string, Validate>();

function compileOnce(schema: string): Validate | string {
  if (compiled.has(schema)) return compiled.get(schema)!;
  // Each compiled schema also has a fixed cost.
  if ([...compiled.keys()].reduce((sum, each) => sum + each.length + 10_000, 0) > MAX_CACHED_LENGTH)
    compiled.clear();
  try {
    return compiled.getOrInsert(schema, compileSchema(schema));
  } catch (error) {
    if (error instanceof InvalidSchemaError) return error.message;
    throw error;
  }
}

function parse(payload: Payload): unknown {
  try {
    return payload === undefined ? undefined : JSON.parse(payload);
  } catch {
    return undefined;
  }
}

parentPort!.on("message", ([name, args]: [keyof Jobs, never[]]) =>
  parentPort!.postMessage((JOBS[name] as (...args: never[]) => unknown)(...args)),
);
parentPort!.postMessage("ready");
