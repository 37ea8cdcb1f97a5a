import { readFileSync } from "node:fs";

/** When a test file runs. docs/internals/testing.md describes each tier. */
export type Tier = "unit" | "integration" | "slow" | "release";

/** The vitest project that runs the files with the tag "both-logs" again, with the event log in Kafka. */
export const REPEAT_ON_KAFKA = "release-kafka";

/** Returns the tier of a test file, given its path in the repository. */
export function tierOf(file: string): Tier {
  if (file.endsWith(".release.test.ts")) return "release";
  if (file.endsWith(".slow.test.ts")) return "slow";
  return file.startsWith("test/") && !file.endsWith(".unit.test.ts") ? "integration" : "unit";
}

/** Whether a file has tests with the tag "slow". `npm test` leaves them out, and the slow tier runs only them. */
export function hasSlowCases(file: string): boolean {
  return /\btags: [^}]*"slow"/.test(readFileSync(file, "utf8"));
}
