const REDRAW_MS = 200;
const BAR_WIDTH = 24;

/** Redraws `line()` five times a second until disposed. Does nothing if the stream is not a terminal. */
export function showProgress(stream: NodeJS.WriteStream, line: () => string): Disposable {
  if (!stream.isTTY) return { [Symbol.dispose]: () => {} };
  const clear = (): void => void stream.write("\r\u001b[K");
  const draw = (): void => void stream.write(`\r\u001b[K${line().slice(0, stream.columns - 1)}`);
  const timer = setInterval(draw, REDRAW_MS);
  draw();
  return {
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
