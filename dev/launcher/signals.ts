const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
/** npm forwards a Ctrl-C that the terminal has already sent to this process. */
const SAME_SIGNAL_MS = 500;
const PARENT_CHECK_MS = 500;

/**
 * Calls `end` once: on Ctrl-C, SIGTERM or SIGHUP, when the parent npm exits, or when the output is closed (as by `|
 * head`). A later signal calls `kill`, unless it is a duplicate of the first, or a SIGTERM, which supervisors can repeat.
 */
export function onShutdownRequest(handlers: {
  readonly end: () => void;
  readonly kill: () => void;
  readonly say: (line: string) => void;
}): void {
  let firstAt: number | undefined;
  const requestStop = (reason: string): void => {
    if (firstAt === undefined) {
      firstAt = performance.now();
      handlers.say(`stopping (${reason})`);
      handlers.end();
    } else if (reason !== "SIGTERM" && performance.now() - firstAt > SAME_SIGNAL_MS) {
      handlers.say("stopping immediately");
      handlers.kill();
    }
  };
  for (const signal of SIGNALS) process.on(signal, requestStop);
  for (const output of [process.stdout, process.stderr]) {
    // Every later write fails too, including those during shutdown. They must not count as a second signal.
    output.on("error", () => firstAt ?? requestStop("the output was closed"));
  }

  if (process.env["npm_lifecycle_event"] === undefined) return;
  const parent = process.ppid;
  const watch = setInterval(() => {
    if (process.ppid === parent) return;
    clearInterval(watch);
    requestStop("the parent process exited");
  }, PARENT_CHECK_MS);
  watch.unref();
}
