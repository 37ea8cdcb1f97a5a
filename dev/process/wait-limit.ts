import { isBusy } from "./activity.ts";

const BUSY_MS = 15 * 60_000;
const SAMPLE_MS = 1_000;

/** How long to wait for a process. */
export interface WaitLimits {
  /** How long the process may be idle, in total. A busy machine does not use this up. */
  readonly timeoutMs: number;
  /** How much longer the wait may last because the process is busy. Default 15 minutes. */
  readonly busyMs?: number;
}

/**
 * Starts a wait for a process. Call the result regularly. Once the wait must end, it returns words that complete a
 * sentence such as "Kafka was not ready".
 */
export function limitWait({ timeoutMs, busyMs = BUSY_MS }: WaitLimits): (pid: number) => string | undefined {
  const startedAt = performance.now();
  let [sampledAt, idleMs] = [startedAt, 0];
  return (pid) => {
    const now = performance.now();
    if (now - sampledAt < Math.min(SAMPLE_MS, timeoutMs / 10)) return undefined;
    if (!isBusy(pid)) idleMs += now - sampledAt;
    sampledAt = now;
    const after = `after ${Math.round((now - startedAt) / 1000)} s`;
    if (idleMs > timeoutMs) return `${after}, and made no progress for ${timeoutMs / 1000} s`;
    return now - startedAt > timeoutMs + busyMs ? `${after}, although it was busy` : undefined;
  };
}
