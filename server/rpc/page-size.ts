import { type Violation } from "#core/reason.ts";

const DEFAULT = 50;
const MAX = 200;

/** The page size that a request to list something asks for: 50 where it says none, 200 at most, and every fault of it. */
export function readPageSize(requested: number): {
  readonly value: number;
  readonly violations: readonly Violation[];
} {
  const value = Math.min(requested === 0 ? DEFAULT : requested, MAX);
  if (requested >= 0) return { value, violations: [] };
  const description = `A page cannot have ${requested} entries: give 1 to ${MAX}, or 0 for ${DEFAULT}.`;
  return { value, violations: [{ field: "page_size", reason: "INVALID_PAGE_SIZE", description }] };
}
