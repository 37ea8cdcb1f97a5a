import { type Violation } from "#core/reason.ts";
import { matchesPattern } from "#core/scope-claims.ts";
import { shorten } from "#core/violations.ts";
import { type Caller } from "../auth/auth.ts";
import { cachedPatternsOf } from "../auth/scopes.ts";

/** Who sends an event. */
export interface Publisher {
  /** It is recorded with the event. */
  readonly principal: string;
  /** The patterns of the sources that its events may have. */
  readonly sources: readonly string[] | "any";
}

/** An error repeats these texts several times, and has to fit in gRPC's trailers. */
const MAX_SOURCE_LENGTH = 200;
const MAX_ALLOWED_LENGTH = 400;

/** The publisher that a token stands for. Without any form of `events.write`, it may use no source. */
export function publisherOf({ principal, scopes }: Caller): Publisher {
  return { principal, sources: cachedPatternsOf(scopes, "events.write") ?? "any" };
}

/** Returns SOURCE_NOT_ALLOWED, unless the publisher may use this source. */
export function checkSource({ sources }: Publisher, eventSource: string): Violation | undefined {
  if (sources === "any" || sources.some((pattern) => matchesPattern(pattern, eventSource))) return undefined;
  const source = shorten(eventSource, MAX_SOURCE_LENGTH);
  const allowed = shorten(sources.join(" "), MAX_ALLOWED_LENGTH);
  return {
    field: "source",
    reason: "SOURCE_NOT_ALLOWED",
    description: `The token may not publish with the source "${source}". It allows only "${allowed.replaceAll(" ", '", "')}". Change the source, or use another token.`,
    metadata: { source, allowed },
  };
}
