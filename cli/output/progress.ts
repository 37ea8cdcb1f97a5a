export { formatBytes, plural } from "../../lib/frontend/amounts.ts";

const REDRAW_MS = 200;
const BAR_WIDTH = 24;

/** A progress line. Disposing of it erases it. */
export interface Progress extends Disposable {
  /** Erases the line until the next redraw, so that other output can be written to the same terminal. */
  clear(): void;
}

/** Redraws `line()` five times a second until disposed. Does nothing if the stream is not a terminal. */
export function showProgress(stream: NodeJS.WriteStream, line: () => string): Progress {
  if (!stream.isTTY) return { clear: () => {}, [Symbol.dispose]: () => {} };
  let isVisible = false;
  const show = (text: string): void => {
    if (isVisible || text !== "") stream.write(`\r\u001b[K${text.slice(0, stream.columns - 1)}`);
    isVisible = text !== "";
  };
  const clear = (): void => show("");
  const draw = (): void => show(line());
  const timer = setInterval(draw, REDRAW_MS);
  draw();
  return {
    clear,
    [Symbol.dispose]() {
      clearInterval(timer);
      clear();
    },
  };
}

/** For example, "[######------------------]  25 %". */
export function formatBar(done: number, total: number): string {
  const part = total === 0 ? 1 : Math.min(1, done / total);
  const filled = Math.round(part * BAR_WIDTH);
  const percent = String(Math.floor(part * 100)).padStart(3);
  return `[${"#".repeat(filled)}${"-".repeat(BAR_WIDTH - filled)}] ${percent} %`;
}

/** For example, "1,234,567". */
export function formatCount(value: number): string {
  return Math.round(value).toLocaleString("en");
}

/** Events per second, for example "1,234/s". */
export function formatRate(events: number, ms: number): string {
  return `${formatCount(events / Math.max(ms / 1_000, 0.001))}/s`;
}
