import { afterEach, expect, test, vi } from "vitest";
import { openOutput, type Output } from "./output.ts";

afterEach(() => void vi.restoreAllMocks());

/** Opens an output whose reader has closed the pipe. */
async function openClosed(stop: AbortSignal): Promise<Output> {
  const error = Object.assign(new Error("write EPIPE"), { code: "EPIPE" });
  vi.spyOn(process.stdout, "write").mockImplementation((_: unknown, done: unknown) => {
    if (typeof done === "function") done(error);
    return false;
  });
  const output = openOutput(stop);
  expect(await output.write("a line\n")).toBe(false);
  return output;
}

test("distinguishes a reader that closed the pipe from one killed by the same Ctrl-C", async () => {
  const stop = new AbortController();
  const output = await openClosed(stop.signal);
  expect(await output.wasClosedByReader()).toBe(true);
  const wasClosed = output.wasClosedByReader();
  stop.abort();
  expect(await wasClosed).toBe(false);
});
