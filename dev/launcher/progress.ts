const FIRST_NOTICE_MS = 10_000;
const NOTICE_MS = 30_000;

/** Prints one line for each step, with its duration. */
export interface Progress {
  /** Prints a line without a duration. */
  readonly say: (line: string) => void;
  /** Runs work, and says regularly what it is waiting for if that takes long. */
  readonly waitFor: <T>(what: string, work: () => Promise<T>) => Promise<T>;
  /** Runs a step and prints its result and duration, unless it fails. With `what`, it also acts like `waitFor`. */
  readonly step: <T>(work: () => Promise<T>, title: (result: T) => string, what?: string) => Promise<T>;
}

/** Creates a {@link Progress} that sends its lines to `write`. */
export function createProgress(write: (text: string) => void): Progress {
  const say = (line: string): void => write(`${" ".repeat(10)}${line}\n`);

  async function waitFor<T>(what: string, work: () => Promise<T>): Promise<T> {
    const notify = (waitedMs: number): void => {
      say(`still waiting for ${what} (${waitedMs / 1000} s)`);
      timer = setTimeout(notify, NOTICE_MS, waitedMs + NOTICE_MS);
    };
    let timer = setTimeout(notify, FIRST_NOTICE_MS, FIRST_NOTICE_MS);
    try {
      return await work();
    } finally {
      clearTimeout(timer);
    }
  }

  return {
    say,
    waitFor,
    async step(work, title, what) {
      const started = performance.now();
      const result = await (what === undefined ? work() : waitFor(what, work));
      const seconds = ((performance.now() - started) / 1000).toFixed(1);
      write(`${seconds.padStart(7)} s  ${title(result)}\n`);
      return result;
    },
  };
}
