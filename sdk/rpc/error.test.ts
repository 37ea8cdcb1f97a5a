import { Code, ConnectError } from "@connectrpc/connect";
import { afterEach, expect, test, vi } from "vitest";
import { weirErrorOf } from "./error.ts";
import { BadRequestSchema, ErrorInfoSchema, RetryInfoSchema } from "../gen/google/rpc/error_details_pb.ts";

afterEach(() => void vi.useRealTimers());

test("decodes every error detail", () => {
  const violation = {
    field: "event.id",
    description: "is empty: give the event an id",
    reason: "INVALID_ATTRIBUTES",
  };
  const error = new ConnectError("The event is invalid.", Code.InvalidArgument, undefined, [
    {
      desc: ErrorInfoSchema,
      value: { reason: "INVALID_ATTRIBUTES", domain: "weir", metadata: { limit: "512" } },
    },
    {
      desc: BadRequestSchema,
      value: { fieldViolations: [violation, { ...violation, field: "event.type" }] },
    },
    { desc: RetryInfoSchema, value: { retryDelay: { seconds: 2n, nanos: 1 } } },
  ]);
  expect(weirErrorOf(error)).toEqual({
    code: Code.InvalidArgument,
    message: "The event is invalid.",
    reason: "INVALID_ATTRIBUTES",
    metadata: { limit: "512" },
    violations: [violation, { ...violation, field: "event.type" }],
    retryAfterMs: 2001,
  });
});

test("has no reason for an error that did not come from Weir", () => {
  const proxied = new ConnectError("bad gateway", Code.Unavailable, undefined, [
    { desc: ErrorInfoSchema, value: { reason: "UPSTREAM", domain: "proxy.example" } },
  ]);
  expect(weirErrorOf(proxied)).toEqual({
    code: Code.Unavailable,
    message: "bad gateway",
    reason: undefined,
    metadata: {},
    violations: [],
    retryAfterMs: undefined,
  });
});

test.each([
  ["20", 20_000],
  ["3600", 30_000],
  ["Sun, 01 Nov 2026 09:30:30 GMT", 30_000],
  ["Sun, 01 Nov 2026 09:29:00 GMT", 0],
  ["soon", undefined],
])("takes the retry delay from Retry-After: %s", (header, retryAfterMs) => {
  vi.useFakeTimers({ now: Date.parse("2026-11-01T09:30:00Z") });
  const metadata = { "retry-after": header };
  expect(weirErrorOf(new ConnectError("", Code.Unavailable, metadata))).toMatchObject({ retryAfterMs });
  const details = [{ desc: RetryInfoSchema, value: { retryDelay: { seconds: 2n } } }];
  const own = new ConnectError("", Code.Unavailable, metadata, details);
  expect(weirErrorOf(own)).toMatchObject({ retryAfterMs: 2_000 });
});

test("returns undefined for anything but a ConnectError", () => {
  expect(weirErrorOf(new TypeError("time is an invalid Date"))).toBeUndefined();
  expect(weirErrorOf(undefined)).toBeUndefined();
});
