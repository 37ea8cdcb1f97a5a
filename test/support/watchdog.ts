// Vitest's time limits are timers in the test's own thread. They cannot fire while its event loop is blocked, and there
// is none for loading a file. So a second thread counts down, and kills the process unless the event loop resets the count.
import { url as debuggerUrl } from "node:inspector";
import { Worker } from "node:worker_threads";
import { beforeAll, beforeEach } from "vitest";

const TICK_MS = 1_000;
const NEVER = 2 ** 31 - 1;

/** It counts ticks instead of reading the clock, so that the time in which a machine sleeps does not count. */
const COUNTDOWN = `
const { writeSync } = require("node:fs");
const { parentPort, workerData: ticksLeft } = require("node:worker_threads");
let message;
parentPort.on("message", (latest) => (message = latest));
setInterval(() => {
  if (Atomics.sub(ticksLeft, 0, 1) > 0) return;
  try {
    writeSync(2, message);
  } finally {
    process.kill(process.pid, "SIGKILL");
  }
}, ${TICK_MS});
`;

const ticksLeft = new Int32Array(new SharedArrayBuffer(4)).fill(NEVER);
const thread = new Worker(COUNTDOWN, { eval: true, execArgv: [], workerData: ticksLeft });
thread.unref();

let allowedMs = Infinity;
let isLoading = false;
setInterval(() => isLoading || reset(), TICK_MS).unref();

function reset(): void {
  // A breakpoint also blocks the event loop.
  const ticks = debuggerUrl() === undefined ? Math.ceil(allowedMs / TICK_MS) : NEVER;
  Atomics.store(ticksLeft, 0, Math.min(ticks, NEVER));
}

function allow(ms: number, failure: string): void {
  allowedMs = ms;
  thread.postMessage(`\n${failure}. Its process is killed after ${ms / 1_000} s without progress.\n`);
  reset();
}

/**
 * Kills this process, and says why, if the test file that it is loading takes longer than `limitMs` to load, or later
 * blocks the event loop for that long. A test with a longer time limit extends it. It does nothing under a debugger.
 */
export function watchFile(file: string, limitMs: number): void {
  isLoading = true;
  allow(limitMs, `${file} did not finish loading`);
  beforeAll(() => {
    isLoading = false;
    allow(limitMs, `${file} blocked the event loop before its first test`);
  });
  beforeEach(({ task }) =>
    allow(
      Math.max(allowedMs, task.timeout || Infinity),
      `${file} blocked the event loop in or after the test "${task.name}"`,
    ),
  );
}
