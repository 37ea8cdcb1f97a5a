const SILENCE_MS = 10_000;

/** Warns once per outage, so that the user knows why the command is making no progress. */
export interface OutageNotice {
  /** Call whenever an event is acknowledged. */
  reset(): void;
  /** Call periodically, with whether any event is waiting for a response. */
  check(isWaiting: boolean): void;
}

/** Creates a notice about the server at `url` that writes to `stream`. */
export function createOutageNotice(stream: NodeJS.WriteStream, url: string): OutageNotice {
  let last = performance.now();
  let isReported = false;
  return {
    reset() {
      last = performance.now();
      isReported = false;
    },
    check(isWaiting) {
      if (!isWaiting) last = performance.now();
      if (isReported || performance.now() - last < SILENCE_MS) return;
      isReported = true;
      // Clear the progress line first.
      const start = stream.isTTY ? "\r\u001b[K" : "";
      stream.write(`${start}${url} has acknowledged nothing for 10 s. Still retrying.\n`);
    },
  };
}
