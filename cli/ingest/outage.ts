import { networkErrorMessage } from "../command/failure.ts";
import { withoutControls } from "../output/control-characters.ts";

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
      printNotice(stream, `${url} has acknowledged nothing for 10 s. Still retrying.`);
    },
  };
}

/** Says at once if the server cannot be reached, which a publisher reports only when it gives up. Dispose to cancel. */
export function reportIfUnreachable(stream: NodeJS.WriteStream, url: string): Disposable {
  const done = new AbortController();
  const signal = AbortSignal.any([done.signal, AbortSignal.timeout(SILENCE_MS)]);
  fetch(`${url.replace(/\/+$/, "")}/readyz`, { method: "HEAD", redirect: "manual", signal }).catch(
    (error: Error) => {
      if (signal.aborted) return;
      const message = networkErrorMessage(error);
      const cause = message.includes("ECONNREFUSED") ? "connection refused" : withoutControls(message.trim());
      printNotice(stream, `Cannot reach ${url}: ${cause}. Check --url and that Weir is running. Retrying.`);
    },
  );
  return { [Symbol.dispose]: () => done.abort() };
}

/** Prints a line, clearing the progress line first. */
export function printNotice(stream: NodeJS.WriteStream, text: string): void {
  stream.write(`${stream.isTTY ? "\r\u001b[K" : ""}${text}\n`);
}
