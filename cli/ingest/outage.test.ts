import { PassThrough } from "node:stream";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { createOutageNotice } from "./outage.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => vi.useRealTimers());

test("warns once when events have waited ten seconds without an acknowledgement", () => {
  const stream = new PassThrough({ encoding: "utf8" });
  const notice = createOutageNotice(stream as unknown as NodeJS.WriteStream, "http://weir");
  const after = (ms: number, isWaiting = true): unknown => {
    vi.advanceTimersByTime(ms);
    notice.check(isWaiting);
    return stream.read();
  };
  const warning = "http://weir has acknowledged nothing for 10 s. Still retrying.\n";
  expect(after(9_999)).toBeNull();
  expect(after(1)).toBe(warning);
  expect(after(60_000)).toBeNull();
  notice.reset();
  expect(after(60_000, false)).toBeNull();
  expect(after(9_999)).toBeNull();
  expect(after(1)).toBe(warning);
});
