import { expect, it } from "vitest";

import { retriedStatuses } from "../subscriptions/subscription.ts";
import { classifyResponse } from "./http-outcome.ts";

const NOW = Date.UTC(2026, 0, 1);

it.each([
  [[200, 202, 299], "SUCCEEDED"],
  [[undefined, 301, 307, 408, 409, 429, 500, 503], "RETRYABLE"],
  [[400, 401, 404, 422], "REJECTED"],
  [[410], "GONE"],
])("with 409 in retry_statuses, %j are %s", (statuses, outcome) => {
  for (const status of statuses) expect(classifyResponse({ status }, [409], NOW)).toEqual({ outcome });
});

it.each([
  ["120", 120_000],
  ["120.5", 120_500],
  // The wait is at least a second, and at most ten hours.
  ["0", 1_000],
  ["99999999999999999999", 10 * 3_600_000],
  ["Thu, 01 Jan 2026 00:01:00 GMT", 60_000],
  ["Thursday, 01-Jan-26 00:01:00 GMT", 60_000],
  ["Thu Jan  1 00:01:00 2026", 60_000],
  ["Wed, 31 Dec 2025 00:00:00 GMT", 1_000],
])("Retry-After: %s waits %d ms", (retryAfter, retryAfterMs) => {
  expect(classifyResponse({ status: 429, retryAfter }, [], NOW)).toEqual({
    outcome: "THROTTLED",
    retryAfterMs,
  });
});

it.each(["", "-1", "1e3", "soon"])("Retry-After: %j is ignored", (retryAfter) => {
  expect(classifyResponse({ status: 503, retryAfter }, [], NOW)).toEqual({ outcome: "RETRYABLE" });
});

it.each([302, 408, 500, 502])("Retry-After on a %d only delays its delivery", (status) => {
  expect(classifyResponse({ status, retryAfter: "5" }, [], NOW)).toEqual({
    outcome: "RETRYABLE",
    retryAfterMs: 5_000,
  });
});

it("retry_all_statuses retries every 4xx but 410", () => {
  const retried = retriedStatuses({ statuses: [], allStatuses: true });
  const outcomes = [400, 404, 410, 499].map((status) => classifyResponse({ status }, retried, NOW).outcome);
  expect(outcomes).toEqual(["RETRYABLE", "RETRYABLE", "GONE", "RETRYABLE"]);
});

it("Retry-After does not make a rejection retryable", () => {
  expect(classifyResponse({ status: 400, retryAfter: "5" }, [], NOW)).toEqual({ outcome: "REJECTED" });
});
