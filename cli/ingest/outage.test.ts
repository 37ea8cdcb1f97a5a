import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { PassThrough } from "node:stream";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { createOutageNotice, reportIfUnreachable } from "./outage.ts";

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

test("says that the connection is refused", async () => {
  vi.useRealTimers();
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const url = `http://127.0.0.1:${String((server.address() as AddressInfo).port)}`;
  await server[Symbol.asyncDispose]();
  const stream = new PassThrough({ encoding: "utf8" });
  using _ = reportIfUnreachable(stream as unknown as NodeJS.WriteStream, url);
  expect(await once(stream, "data")).toEqual([expect.stringContaining(`${url}: connection refused`)]);
});
