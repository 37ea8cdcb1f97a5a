import { type WorkerContext } from "../context.ts";
import { type Role } from "../role.ts";

/** The index role: keeps the event store's search index fast. */
export function indexFeature({ maintenance: { indexing } }: WorkerContext): Role {
  return {
    name: "index",
    ready: Promise.resolve(),
    dependencies: ["postgresql"],
    get unhealthyReason() {
      return indexing.unhealthyReason;
    },
    // Errors are retried, so the role never fails permanently.
    failed: false,
    run: (signal) => indexing.run(signal),
  };
}
