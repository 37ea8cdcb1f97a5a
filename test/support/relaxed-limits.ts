/**
 * Settings for a Weir under test. On a busy machine, the default time limits reject a call or shorten its result. A test
 * of one of these limits sets its own.
 */
export const RELAXED_LIMITS: Readonly<Record<string, string>> = {
  WEIR_ADMIN_QUEUE_WAIT: "20s",
  WEIR_ADMIN_STATEMENT_TIMEOUT: "20s",
  WEIR_DEAD_LETTER_SCAN_TIME: "1m",
  WEIR_READ_DATABASE_STATEMENT_TIMEOUT: "20s",
  WEIR_SEARCH_PARTIAL_BUDGET: "10s",
  WEIR_SEARCH_QUEUE_WAIT: "20s",
  WEIR_TENANT_LIMITS: "requests_per_second=10000",
};
