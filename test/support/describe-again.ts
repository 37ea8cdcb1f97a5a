import { describe } from "vitest";

/** Runs the tests of other files, given by their paths in test/, on the event log of the calling file. */
export function describeAgain(...files: readonly string[]): void {
  // The query loads a file anew, even if this process has already run it.
  // oxlint-disable-next-line vitest/valid-title -- the import declares the tests
  for (const file of files) describe(file, async () => void (await import(`../${file}?again`)));
}
