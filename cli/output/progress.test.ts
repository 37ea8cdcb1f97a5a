import { PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { formatBar, formatCount, formatRate, plural, showProgress } from "./progress.ts";

/** A terminal with this width, or a non-terminal stream. */
function stream(columns: number | undefined): NodeJS.WriteStream {
  return Object.assign(new PassThrough({ encoding: "utf8" }), {
    isTTY: columns !== undefined,
    columns,
  }) as unknown as NodeJS.WriteStream;
}

const written = (terminal: NodeJS.WriteStream): unknown => (terminal as unknown as PassThrough).read();

test("redraws one line within the terminal's width, and clears it at the end", () => {
  const terminal = stream(11);
  {
    using _ = showProgress(terminal, () => "0123456789012345");
    expect(written(terminal)).toBe("\r\u001b[K0123456789");
  }
  expect(written(terminal)).toBe("\r\u001b[K");
});

test("writes nothing if the stream is not a terminal", () => {
  const file = stream(undefined);
  showProgress(file, () => "line")[Symbol.dispose]();
  expect(written(file)).toBeNull();
});

test("formats bars, counts and rates", () => {
  expect(formatBar(1, 4)).toBe("[######------------------]  25 %");
  expect(formatBar(0, 0)).toBe("[########################] 100 %");
  expect(formatBar(5, 4)).toBe("[########################] 100 %");
  expect([formatCount(1_234_567), formatRate(3_000, 1_500), formatRate(1, 0)]).toEqual([
    "1,234,567",
    "2,000/s",
    "1,000/s",
  ]);
});

test("only a count of one has a singular noun", () => {
  expect([0, 1, 1n, 1_001].map((count) => plural(count, "event"))).toEqual([
    "0 events",
    "1 event",
    "1 event",
    "1,001 events",
  ]);
  expect(plural(2, "entry", "entries")).toBe("2 entries");
});
