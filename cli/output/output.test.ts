import { afterEach, expect, test, vi } from "vitest";
import { openOutput, type Output } from "./output.ts";

afterEach(() => void vi.restoreAllMocks());

/** An output whose reader has gone away. */
async function openLeft(stop: AbortSignal): Promise<Output> {
  const error = Object.assign(new Error("write EPIPE"), { code: "EPIPE" });
  vi.spyOn(process.stdout, "write").mockImplementation((_: unknown, done: unknown) => {
    if (typeof done === "function") done(error);
    return false;
  });
  const output = openOutput(stop);
  expect(await output.write("a line\n")).toBe(false);
  return output;
}

test("tells a reader that has gone of itself from one that the same Ctrl-C has ended, though that is seen first", async () => {
  const stop = new AbortController();
  const output = await openLeft(stop.signal);
  expect(await output.wasClosedByReader()).toBe(true);
  const isLeft = output.wasClosedByReader();
  stop.abort();
  expect(await isLeft).toBe(false);
});
