import { HOUR_MS } from "../time-units.ts";
import { type AttemptOutcome } from "./delivery.ts";

/** What a webhook response means for its delivery. */
export interface HttpOutcome {
  readonly outcome: AttemptOutcome;
  /** How long Retry-After asks to wait: the whole subscription if THROTTLED, else this delivery. */
  readonly retryAfterMs?: number;
}

/** The lower limit keeps `Retry-After: 0`, which uses up no attempt, from becoming a busy loop. */
const MIN_RETRY_AFTER_MS = 1_000;
const MAX_RETRY_AFTER_MS = 10 * HOUR_MS;

/**
 * Classifies a webhook response.
 *
 * @param response has no status if the request failed or timed out.
 * @param now milliseconds since 1970, for a Retry-After date.
 */
export function classifyResponse(
  { status, retryAfter }: { readonly status?: number | undefined; readonly retryAfter?: string | undefined },
  retryStatuses: readonly number[],
  now: number,
): HttpOutcome {
  if (status === undefined) return { outcome: "RETRYABLE" };
  if (status >= 200 && status < 300) return { outcome: "SUCCEEDED" };
  if (status === 410) return { outcome: "GONE" };
  const isRetried = status === 408 || status === 429 || retryStatuses.includes(status);
  if (status >= 400 && status < 500 && !isRetried) return { outcome: "REJECTED" };
  const wait = retryAfter === undefined ? NaN : parseRetryAfter(retryAfter.trim(), now);
  if (Number.isNaN(wait)) return { outcome: "RETRYABLE" };
  return {
    // Only with these statuses is the header about the endpoint, and not about one event.
    outcome: status === 429 || status === 503 ? "THROTTLED" : "RETRYABLE",
    retryAfterMs: Math.min(Math.max(wait, MIN_RETRY_AFTER_MS), MAX_RETRY_AFTER_MS),
  };
}

function parseRetryAfter(text: string, now: number): number {
  // HTTP allows only whole seconds, but some APIs send fractions.
  if (/^\d+(\.\d+)?$/.test(text)) return Math.ceil(Number(text) * 1_000);
  // Date.parse accepts almost anything, such as "-1". Every HTTP date starts with a weekday and is in GMT.
  if (!/^(Mon|Tue|Wed|Thu|Fri|Sat|Sun)/.test(text)) return NaN;
  return Date.parse(text.endsWith("GMT") ? text : `${text} GMT`) - now;
}
