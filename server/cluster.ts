import cluster, { type Worker } from "node:cluster";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { type Logger } from "#runtime/log.ts";
import { type Service } from "#runtime/service.ts";

/** Several server processes behind one port. */
export interface ClusterOptions {
  /** How many processes serve. */
  readonly processes: number;
  /** The metrics port of the first one; each further one has the next. */
  readonly metricsPort: number;
  readonly log: Logger;
}

/** So many deaths within WINDOW_MS are a crash loop, which a restart does not cure. */
const MAX_EXITS = 5;
const WINDOW_MS = 60_000;
const INITIAL_BACKOFF_MS = 100;
const MAX_BACKOFF_MS = 5_000;

/**
 * Runs the server as several processes: each takes connections of the one port, and this one serves nothing. A process
 * that dies is replaced, after a pause that grows with each death.
 *
 * `run` rejects, so that all end, where a process ends before it serves for the first time, and where MOST_DEATHS have
 * died within a minute. On its signal every process stops in order, as a single one does; where one does not end well,
 * it rejects too. Should this process be killed, the others end at once.
 */
export function createCluster({ processes, metricsPort, log }: ClusterOptions): Service {
  // By default this process would take the connections and hand them round, and what was on its way to a process that died then
  // stayed open here, without an answer.
  cluster.schedulingPolicy = cluster.SCHED_NONE;
  const ready = Promise.withResolvers<void>();
  ready.promise.catch(() => undefined);
  const running = new Set<Worker>();
  const exits: number[] = [];

  /** One place of the fleet: a process after the other, until the signal. Answers whether the last one ended well. */
  async function supervise(index: number, signal: AbortSignal, onServing: () => void): Promise<boolean> {
    for (let hasServed = false; ;) {
      const slot = { metricsPort: metricsPort + index };
      const worker = cluster.fork({ WEIR_METRICS_PORT: String(slot.metricsPort) });
      const { pid } = worker.process;
      running.add(worker);
      log.info("A server process was started", { pid, ...slot });
      if (signal.aborted) worker.process.kill("SIGTERM");
      // The port comes last, after the metrics port.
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
      if (!hasServed) throw new Error(`A server process (${String(pid)}) ended before it served.`);
      const now = performance.now();
      exits.push(now);
      const recent = exits.filter((at) => now - at < WINDOW_MS).length;
      if (recent >= MAX_EXITS) {
        throw new Error(
          `${String(recent)} server processes have died within ${String(WINDOW_MS / 1_000)} s.`,
        );
      }
      const pauseMs = Math.min(INITIAL_BACKOFF_MS * 2 ** recent, MAX_BACKOFF_MS);
      log.error("A server process ended and is replaced", { pid, ...slot, code, signal: killedBy, pauseMs });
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
        if (!ends.every(Boolean)) throw new Error("A server process did not stop in order.");
      } catch (error) {
        end.abort();
        await Promise.allSettled(slots);
        ready.reject(error);
        throw error;
      }
    },
  };
}
