/** Prints one line for each step, with its duration. */
export interface Progress {
  /** Prints a line without a duration. */
  readonly say: (line: string) => void;
  /** Runs a step and prints its result and duration. Prints nothing if the step fails. */
  readonly step: <T>(work: () => Promise<T>, title: (result: T) => string) => Promise<T>;
}

/** Creates a {@link Progress} that sends its lines to `write`. */
export function createProgress(write: (text: string) => void): Progress {
  return {
    say: (line) => write(`${" ".repeat(10)}${line}\n`),
    async step(work, title) {
      const started = performance.now();
      const result = await work();
      const seconds = ((performance.now() - started) / 1000).toFixed(1);
      write(`${seconds.padStart(7)} s  ${title(result)}\n`);
      return result;
    },
  };
}
