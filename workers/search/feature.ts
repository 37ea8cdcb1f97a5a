import { type WorkerContext } from "../context.ts";
import { type Role } from "../role.ts";
import { createIndexTerms } from "./index-role.ts";

/** The index role: merges the pending entries of the term index, which keeps searches fast. */
export function indexFeature({ db, telemetry, log }: WorkerContext): Role {
  return createIndexTerms({ db, telemetry, log: log.scope("index") });
}
