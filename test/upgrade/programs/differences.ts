/** A test of the latest release that fails on purpose with this checkout. */
export interface Difference {
  /** The test's file in that release, such as `test/sdk/client.test.ts` or `sdk/python/tests/test_client.py`. */
  readonly file: string;
  /** The test's full name, as the failure prints it. */
  readonly test: string;
  /** No other kind of change is allowed. Any other failure is a break, and the product must be fixed. */
  readonly kind: "corrected wrong result" | "reworded message";
  /** What was wrong, or what the message says now. */
  readonly reason: string;
}

/** Each listed test must fail, so empty the list when you add a release to dev/releases.ts. */
export const DIFFERENCES: readonly Difference[] = [];
