import { type Reporter, type TestModule, type Vitest } from "vitest/node";

import { record } from "../../dev/release-tier/results.ts";

type UnhandledError = Readonly<Record<string, unknown>>;

/** Records each file's result as soon as it ends, in the file that `WEIR_TEST_RESULTS` names. */
export default class ResultsReporter implements Reporter {
  #vitest!: Vitest;
  #isCancelled = false;

  onInit(vitest: Vitest): void {
    this.#vitest = vitest;
    vitest.onCancel(() => void (this.#isCancelled = true));
  }

  onTestModuleEnd(module: TestModule): void {
    // A cancelled run ends its files with their remaining tests skipped.
    if (this.#isCancelled) return;
    const unhandled = this.#vitest.state.getUnhandledErrors() as readonly UnhandledError[];
    const isBlamed = unhandled.some((error) => error["VITEST_TEST_PATH"] === module.moduleId);
    this.#record(module, module.ok() && !isBlamed);
  }

  /** An unhandled error fails its file, even if all its tests have passed. One that names no file is the death of an unfinished file's process, or else fails them all. */
  onTestRunEnd(modules: readonly TestModule[], unhandled: readonly UnhandledError[]): void {
    for (const { VITEST_TEST_PATH: path } of unhandled) {
      const blamed = modules.filter(({ moduleId }) => moduleId === path);
      const unfinished = modules.filter((module) => ["queued", "pending"].includes(module.state()));
      const failed = [blamed, unfinished].find((some) => some.length > 0) ?? modules;
      for (const module of failed) this.#record(module, false);
    }
  }

  #record({ project, relativeModuleId: file }: TestModule, hasPassed: boolean): void {
    const isAlone = process.argv.includes("--no-file-parallelism");
    record(process.env["WEIR_TEST_RESULTS"]!, { project: project.name, file, hasPassed, isAlone });
  }
}
