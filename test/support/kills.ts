import { setTimeout as sleep } from "node:timers/promises";

import { createRandom } from "./random.ts";

/** The options that every fault-injection run has. */
export interface KillOptions<Part extends string> {
  /** How many faults are spread over the run. Each is a SIGKILL, unless it is a connection fault, or is named as frozen or stalled. */
  readonly kills: number;
  /** The parts to kill: each once in this order, then at random. */
  readonly parts: readonly Part[];
  /** Decides which part each kill hits: the same seed gives the same order. */
  readonly seed: number;
  readonly say: (line: string) => void;
}

/** What is being killed. */
export interface KillTarget<Part extends string> {
  killAndRestart(part: Part): Promise<void>;
  /** The share of the work that is done, from 0 to 1. */
  progress(): number | Promise<number>;
}

/** Spreads kills over a workload. */
export interface Killer<Part extends string> {
  /**
   * Resolves once the workload may go on to this share, from 0 to 1. Holding it back leaves work for the later kills
   * to interrupt.
   */
  admit(share: number): Promise<void>;
  /** Makes each kill when a quarter of its share of the work is done. Returns the number of kills of each part. */
  run(target: KillTarget<Part>): Promise<Partial<Record<Part, number>>>;
}

const POLL_MS = 20;

/**
 * @param lead how many kills' shares of the work are admitted ahead of the next kill's own.
 * @param signal ends all waiting.
 */
export function createKiller<Part extends string>(
  { kills, parts, seed, say }: KillOptions<Part>,
  lead: number,
  signal: AbortSignal,
): Killer<Part> {
  let made = 0;
  return {
    async admit(share) {
      signal.throwIfAborted();
      while (share * kills > made + 1 + lead) await pause(signal);
    },
    async run(target) {
      const killed: Partial<Record<Part, number>> = {};
      const random = createRandom(seed);
      while (made < kills) {
        while ((await target.progress()) < (made + 0.25) / kills) await pause(signal);
        signal.throwIfAborted();
        const part = parts[made] ?? random.pick(parts);
        killed[part] = (killed[part] ?? 0) + 1;
        const began = Date.now();
        await target.killAndRestart(part);
        made += 1;
        say(`fault ${made} of ${kills}: ${part}, back after ${Date.now() - began} ms`);
      }
      return killed;
    },
  };
}

/**
 * Runs the kills and the workload together. If the workload fails, it lets a restart in progress finish, so that no
 * process starts after the platform has been stopped.
 */
export async function runTogether<Killed>(
  killing: Promise<Killed>,
  workload: Promise<unknown>,
  failed: AbortController,
): Promise<Killed> {
  await Promise.all([killing, workload].map((each) => each.catch((error: unknown) => failed.abort(error))));
  failed.signal.throwIfAborted();
  return killing;
}

/** Waits briefly. Rejects with the signal's reason if it is aborted. */
export async function pause(signal: AbortSignal, ms: number = POLL_MS): Promise<void> {
  await sleep(ms);
  signal.throwIfAborted();
}

/** Stops a process with SIGSTOP, and lets it go on after a while. */
export async function freeze(pid: number, ms: number): Promise<void> {
  process.kill(pid, "SIGSTOP");
  await sleep(ms);
  process.kill(pid, "SIGCONT");
}

/** Asks until the result is defined. Throws after five minutes. */
export async function poll<Result>(what: string, ask: () => Promise<Result | undefined>): Promise<Result> {
  for (const giveUp = Date.now() + 300_000; Date.now() < giveUp; await sleep(100)) {
    const result = await ask();
    if (result !== undefined) return result;
  }
  throw new Error(`The run waited in vain for ${what}.`);
}

/** Aborts `failed` if `progress` is the same at two checks. By default they are further apart than any backoff. */
export function watchProgress(
  progress: () => string | Promise<string>,
  failed: AbortController,
  everyMs: number = 90_000,
): Disposable {
  let last = progress();
  async function check(): Promise<void> {
    const [before, now] = await Promise.all([last, (last = progress())]);
    if (now === before) failed.abort(new Error(`The run has stalled at ${now}.`));
  }
  return setInterval(() => void check(), everyMs);
}
