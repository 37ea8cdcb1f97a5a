import { ConnectError } from "@connectrpc/connect";
import { type CloudEvent } from "#core/event.ts";
import { type Violation } from "#core/reason.ts";
import { findDescription } from "#postgres/event-types/descriptions.ts";
import { type ServerContext } from "../context.ts";
import { createLimiter } from "../rpc/admin-limiter.ts";
import { onAbort } from "../rpc/call.ts";
import { createSemaphore } from "#runtime/semaphore.ts";
import { payloadOf, schemaCapacityReached } from "./schema-runner.ts";

/** Returns what the catalogue says about an event. If it cannot be consulted, that is a warning too. */
export type FindWarnings = (event: CloudEvent, signal: AbortSignal) => Promise<readonly Violation[]>;

/** Ingest does not depend on PostgreSQL, so validating waits only briefly for it. */
const LOOKUP_MS = 2_000;
const METHOD = "weir.v1.IngestService/ValidateEvent";

/** Creates the function that gives ValidateEvent its warnings. */
export function createWarningFinder({
  readDatabase,
  schema,
  schemaRunner,
  mapError,
}: Pick<ServerContext, "readDatabase" | "schema" | "schemaRunner" | "mapError">): FindWarnings {
  const semaphore = createSemaphore({ concurrency: 2, queue: 1_000, waitMs: LOOKUP_MS });
  const withPermit = createLimiter(semaphore, schema, schemaCapacityReached);
  return async (event, signal) => {
    const warnings: Violation[] = [];
    try {
      const described = await Promise.race([
        withPermit(signal, () => findDescription(readDatabase, event.type, signal)),
        lookupTimeout(),
      ]);
      if (described?.deprecated)
        warnings.push({
          field: "type",
          reason: "EVENT_TYPE_DEPRECATED",
          description: "This type is deprecated.",
        });
      if (!described?.schema) return warnings;
      const result = await schemaRunner.check(described.schema, [payloadOf(event)], signal);
      if (!result.ok) throw new ConnectError(result.violations[0].description);
      for (const { field, description } of result.value.flat())
        warnings.push({ field, reason: "SCHEMA_MISMATCH", description });
    } catch (error) {
      if (signal.aborted) throw error;
      const { rawMessage } = error instanceof ConnectError ? error : mapError(error, METHOD);
      const description = `The data was not checked against a schema. ${rawMessage}`;
      warnings.push({ field: "data", reason: "SCHEMA_NOT_CHECKED", description });
    }
    return warnings;
  };
}

function lookupTimeout(): Promise<never> {
  return new Promise((_, reject) =>
    onAbort(AbortSignal.timeout(LOOKUP_MS), () =>
      reject(new ConnectError("PostgreSQL did not respond in time.")),
    ),
  );
}
