import { type Reporter, type TestModule, type TestRunEndReason, type Vitest } from "vitest/node";

import { hasKafkaTag } from "./kafka.ts";

const SLOWEST_FILES = 10;

/**
 * Ends a run with one plain line that any tool can read: `N passed, N failed, N skipped`. Before it come the slowest
 * files, those that did not finish, and in a run without Kafka those that it skipped. Tests that a quick run leaves to the
 * slow tier have a line of their own. A run that fails for any reason counts at least one failure.
 */
export default class Totals implements Reporter {
  readonly #noKafka: string | undefined;
  #vitest!: Vitest;

  constructor({ noKafka }: { readonly noKafka?: string | undefined }) {
    this.#noKafka = noKafka;
  }

  onInit(vitest: Vitest): void {
    this.#vitest = vitest;
    if (vitest.config.watch) return;
    // An interrupted run has no other end, and stopping the services can still fail after the last test.
    process.once("exit", (code) =>
      this.#print(vitest.state.getTestModules(), vitest.state.getUnhandledErrors(), code !== 0),
    );
  }

  onTestRunEnd(
    modules: readonly TestModule[],
    unhandled: readonly unknown[],
    reason: TestRunEndReason,
  ): void {
    if (this.#vitest.config.watch) this.#print(modules, unhandled, reason !== "passed");
  }

  #print(modules: readonly TestModule[], unhandled: readonly unknown[], hasFailed: boolean): void {
    const unfinished = modules.filter((module) => ["queued", "pending"].includes(module.state()));
    // A process that dies is both an unhandled error and an unfinished file.
    const failed = Math.max(unhandled.length, unfinished.length);
    const count = { passed: 0, failed, skipped: 0, pending: 0, slow: 0 };
    for (const module of modules) {
      // A file that failed to load, or a suite whose hooks failed, is a failure even though none of its tests is.
      for (const suite of [module, ...module.children.allSuites()])
        if (suite.errors().length > 0) count.failed++;
      const filter = module.project.config.tagsFilter;
      for (const test of module.children.allTests()) {
        const isSlow = test.tags.includes("slow");
        if (isSlow && filter?.includes("!slow")) count.slow++;
        else if (isSlow || !filter?.includes("slow")) count[test.result().state]++;
      }
    }
    if (hasFailed) count.failed ||= 1;

    let text = modules.length > 1 ? describeSlowest(modules.map(timeOf)) : "";
    if (this.#noKafka !== undefined) text += describeSkipped(modules, this.#noKafka);
    if (unfinished.length > 0) text += `These files did not finish:\n${listOf(unfinished)}\n`;
    if (count.slow > 0) text += `${count.slow} tests with the tag "slow" are left to npm run test:slow.\n`;
    process.stdout.write(
      `${text}${count.passed} passed, ${count.failed} failed, ${count.skipped + count.pending} skipped\n`,
    );
  }
}

interface FileTime {
  readonly file: string;
  readonly seconds: number;
}

function timeOf(module: TestModule): FileTime {
  // Loading counts, because some files start their servers at the top level.
  const { collectDuration, duration } = module.diagnostic();
  return { file: module.relativeModuleId, seconds: (collectDuration + duration) / 1_000 };
}

/** Lists the files that took longest. */
export function describeSlowest(times: readonly FileTime[]): string {
  const lines = times
    .toSorted((a, b) => b.seconds - a.seconds)
    .slice(0, SLOWEST_FILES)
    .map(({ file, seconds }) => `${seconds.toFixed(1).padStart(7)} s  ${file}\n`);
  return `The slowest files:\n${lines.join("")}\n`;
}

function describeSkipped(modules: readonly TestModule[], reason: string): string {
  const skipped = modules.filter(({ moduleId }) => hasKafkaTag(moduleId));
  if (skipped.length === 0) return "";
  return `These files were skipped:\n${listOf(skipped)}\nThere is no Kafka: ${reason}\n\n`;
}

function listOf(modules: readonly TestModule[]): string {
  return modules
    .map(({ relativeModuleId }) => `  ${relativeModuleId}\n`)
    .toSorted()
    .join("");
}
