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
export const DIFFERENCES: readonly Difference[] = ["mints", "fetches"].map((verb) => ({
  file: "test/sdk/tokens.unit.test.ts",
  test: `publish a loop with one key sends full batches to a distant server if the function ${verb} every token`,
  kind: "corrected wrong result",
  reason: "The test's tokens are not JWTs. Sharing such tokens sent events with another user's API key.",
}));
