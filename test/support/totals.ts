import { type Reporter, type TestModule } from "vitest/node";

/**
 * Ends a run with one plain line that any tool can read: `N passed, N failed, N skipped`. Before it, a run without Kafka
 * lists what it skipped.
 */
export default class Totals implements Reporter {
  readonly #noKafka: string | undefined;

  constructor({ noKafka }: { readonly noKafka?: string | undefined }) {
    this.#noKafka = noKafka;
  }

  onTestRunEnd(modules: readonly TestModule[], unhandled: readonly unknown[]): void {
    const count = { passed: 0, failed: unhandled.length, skipped: 0, pending: 0 };
    for (const module of modules) {
      // A file that failed to load, or whose hooks failed, counts as a failure even though none of its tests ran.
      if (module.state() === "failed" && module.errors().length > 0) count.failed++;
      for (const test of module.children.allTests()) count[test.result().state]++;
    }
    const skipped = count.skipped + count.pending;
    if (this.#noKafka !== undefined) process.stdout.write(describeSkipped(modules, this.#noKafka));
    process.stdout.write(`${count.passed} passed, ${count.failed} failed, ${skipped} skipped\n`);
  }
}

function describeSkipped(modules: readonly TestModule[], reason: string): string {
  const lines = modules.flatMap((module) => {
    const tests = [...module.children.allTests()];
    const skipped = tests.filter(({ tags }) => tags.includes("kafka")).length;
    return skipped === 0 ? [] : [`  ${module.relativeModuleId}: ${skipped} of ${tests.length}\n`];
  });
  if (lines.length === 0) return "";
  const heading = "The event log was in PostgreSQL, and the tests that need Kafka were skipped:";
  return `${heading}\n${lines.toSorted().join("")}\nThere is no Kafka: ${reason}\n\n`;
}
