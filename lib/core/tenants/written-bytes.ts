/**
 * What an operation adds to PostgreSQL's files until the next vacuum, with indexes and without texts. They are
 * rounded up, and test/tenants/growth.release.test.ts measures those of deliveries.
 */
export const WRITTEN_BYTES = {
  /** A new delivery, or a new version of one, as when it is leased or queued again. */
  delivery: 450,
  /** An attempt, with its notice and the new version of its delivery. */
  attempt: 1_000,
  /** An item of a recovery's plan. */
  planItem: 250,
  /** An audit entry, a subscription or a recovery. */
  row: 500,
} as const;
