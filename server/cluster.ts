import cluster, { type Worker } from "node:cluster";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { type Logger } from "#runtime/log.ts";
import { type Service } from "#runtime/service.ts";

/** Options of {@link createCluster}. */
export interface ClusterOptions {
  /** The number of server processes. */
  readonly processes: number;
  /** The metrics port of the first process. The others use consecutive ports. */
  readonly metricsPort: number;
  readonly log: Logger;
}

/** This many exits within WINDOW_MS count as a crash loop, which restarting will not fix. */
const MAX_EXITS = 5;
const WINDOW_MS = 60_000;
const INITIAL_BACKOFF_MS = 100;
const MAX_BACKOFF_MS = 5_000;

/**
 * Runs several server processes on one port. The primary serves nothing, and replaces a process that exits after an
 * exponential backoff.
 * `run` stops all processes and rejects if one exits before it has served, or if MAX_EXITS happen within a minute. When
 * its signal is aborted, all processes shut down gracefully, and it rejects if one fails to. If the primary is killed,
 * the others exit at once.
 */
export function createCluster({ processes, metricsPort, log }: ClusterOptions): Service {
  // By default the primary accepts connections and hands them out. A connection on its way to a process that dies would
  // then stay open without a response.
  cluster.schedulingPolicy = cluster.SCHED_NONE;
  const ready = Promise.withResolvers<void>();
  ready.promise.catch(() => undefined);
  const running = new Set<Worker>();
  const exits: number[] = [];

  /** Keeps one process running until the signal is aborted. Returns whether the last one exited cleanly. */
  async function supervise(index: number, signal: AbortSignal, onServing: () => void): Promise<boolean> {
    for (let hasServed = false; ;) {
      const slot = { metricsPort: metricsPort + index };
      const worker = cluster.fork({ WEIR_METRICS_PORT: String(slot.metricsPort) });
      const { pid } = worker.process;
      running.add(worker);
      log.info("Server process started", { pid, ...slot });
      if (signal.aborted) worker.process.kill("SIGTERM");
      // The main port is the second to open, after the metrics port.
      let ports = 0;
      worker.on("listening", () => {
        ports += 1;
        if (ports < 2) return;
        hasServed = true;
        onServing();
      });
      const [code, killedBy] = (await once(worker, "exit")) as [number | null, string | null];
      running.delete(worker);
      if (signal.aborted) return code === 0;
      if (!hasServed) throw new Error(`Server process ${String(pid)} exited during startup.`);
      const now = performance.now();
      exits.push(now);
      const recent = exits.filter((at) => now - at < WINDOW_MS).length;
      if (recent >= MAX_EXITS) {
        throw new Error(`${String(recent)} server processes exited within ${String(WINDOW_MS / 1_000)} s.`);
      }
      const pauseMs = Math.min(INITIAL_BACKOFF_MS * 2 ** recent, MAX_BACKOFF_MS);
      log.error("Server process exited; restarting it", { pid, ...slot, code, signal: killedBy, pauseMs });
      await sleep(pauseMs, undefined, { signal }).catch(() => undefined);
      if (signal.aborted) return true;
    }
  }

  return {
    name: "server processes",
    ready: ready.promise,
    async run(stop) {
      const end = new AbortController();
      const signal = AbortSignal.any([stop, end.signal]);
      signal.addEventListener("abort", () => {
        for (const worker of running) worker.process.kill("SIGTERM");
      });
      let serving = 0;
      const onServing = (): void => {
        serving += 1;
        if (serving === processes) ready.resolve();
      };
      const slots = Array.from({ length: processes }, (_, index) => supervise(index, signal, onServing));
      try {
        const ends = await Promise.all(slots);
        if (!ends.every(Boolean)) throw new Error("A server process did not shut down cleanly.");
      } catch (error) {
        end.abort();
        await Promise.allSettled(slots);
        ready.reject(error);
        throw error;
      }
    },
  };
}
