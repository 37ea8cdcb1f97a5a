import { type Violation } from "#core/reason.ts";

const DEFAULT = 50;
const MAX = 200;

/** Reads the page size of a list request: 50 by default and at most 200. A negative size is a violation. */
export function readPageSize(requested: number): {
  readonly value: number;
  readonly violations: readonly Violation[];
} {
  const value = Math.min(requested === 0 ? DEFAULT : requested, MAX);
  if (requested >= 0) return { value, violations: [] };
  const description = `Invalid page size ${requested}. Use 1 to ${MAX}, or 0 for the default of ${DEFAULT}.`;
  return { value, violations: [{ field: "page_size", reason: "INVALID_PAGE_SIZE", description }] };
}
