import { describe, vi } from "vitest";

/** Runs the tests of other files, given by their paths in test/, with the event log in PostgreSQL. */
export function describeOnPostgresLog(...files: readonly string[]): void {
  vi.stubEnv("WEIR_TEST_EVENT_LOG", "postgres");
  // oxlint-disable-next-line vitest/valid-title -- the import declares the tests
  for (const file of files) describe(file, async () => void (await import(`../${file}`)));
}
