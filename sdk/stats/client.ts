import type { PlainEvent } from "../cloudevents/plain-event.ts";
import type { FoundEvent } from "../cloudevents/typed-event.ts";
import { SearchService } from "../gen/weir/v1/search_pb.ts";
import { createService } from "../rpc/service.ts";
import { type ClientOptions, createTransport } from "../rpc/transport.ts";
import { requestStats, type StatsSource } from "./stats.ts";
import type { Stats, StatsQuery } from "./types.ts";

/** The part of `WeirClient` that aggregates events. */
export interface WeirStatsClient<Events = unknown> {
  /**
   * Has the server count the matching events, in total and by group, and compute sums, averages, minimums, maximums,
   * percentiles, distinct counts and each group's latest event. It has no timeout, and starts again after a transient
   * failure. Check the result's `complete` before you rely on it.
   *
   * It never resolves with a partial result after a failure. It rejects with a TypeError for an unknown key, a
   * StatsError for a field that cannot be used or too large a result, the signal's reason, or the error of a failed
   * call.
   *
   * @example
   * ```ts
   * const { groups } = await weir.stats({ filter: "type = refund", sum: "data.amount", by: ["data.currency"] });
   * ```
   */
  stats<Data = unknown>(
    query?: StatsQuery,
    options?: { readonly signal?: AbortSignal | undefined },
  ): Promise<Stats<FoundEvent<Events, PlainEvent<Data>, boolean>>>;
}

/**
 * Creates `WeirClient.stats`. Like the other parts that are loaded on first use, it creates its own transport. Otherwise
 * a bundler splits the code that they share into more chunks, which are larger together.
 */
export function createStats(
  options: ClientOptions,
  toEvent: StatsSource["toEvent"],
): WeirStatsClient["stats"] {
  const search = createService(SearchService, createTransport(options), options);
  const source = { search, hasFreshTokens: typeof options.token === "function", toEvent };
  return <Data>(...args: Parameters<WeirStatsClient["stats"]>) =>
    requestStats(source, ...args) as Promise<Stats<PlainEvent<Data>>>;
}
