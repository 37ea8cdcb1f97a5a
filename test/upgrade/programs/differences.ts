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

/** A test of the latest release that also fails at random with that release's own code. */
export interface FlakyTest {
  /** The test's TypeScript file in that release. */
  readonly file: string;
  /** Matches this test's title, and no other. */
  readonly title: RegExp;
  /** Why the test is wrong, how often it fails with the release's code, and which test replaces it. */
  readonly reason: string;
}

/** These tests are skipped. Empty this list too when you add a release. */
export const FLAKY_TESTS: readonly FlakyTest[] = [];
