import { SearchService } from "../gen/weir/v1/search_pb.ts";
import { createService } from "../rpc/service.ts";
import { type ClientOptions, createTransport } from "../rpc/transport.ts";
import { computeStats } from "./stats.ts";
import type { Stats, StatsQuery } from "./types.ts";

/** The part of `WeirClient` that counts and sums events. */
export interface WeirStatsClient {
  /**
   * Counts all matching events and sums one of their fields exactly, in total and by group. It exports the events, and
   * resumes after a transient failure. Check the result's `complete` before you rely on a sum.
   *
   * It never resolves with a partial result after a failure. It rejects with a TypeError for an unknown key, a
   * StatsError for a field that cannot be used or more than 10,000 groups, the signal's reason, or the error of a
   * failed call.
   *
   * @example
   * ```ts
   * const { groups } = await weir.stats({ filter: "type = refund", sum: "data.amount", by: ["data.currency"] });
   * ```
   */
  stats(query?: StatsQuery, options?: { readonly signal?: AbortSignal | undefined }): Promise<Stats>;
}

/**
 * Creates `WeirClient.stats`. Like the other parts that are loaded on first use, it creates its own transport. Otherwise
 * a bundler splits the code that they share into more chunks, which are larger together.
 */
export function createStats(options: ClientOptions): WeirStatsClient["stats"] {
  const search = createService(SearchService, createTransport(options), options);
  return (query, callOptions) =>
    computeStats(search, typeof options.token === "function", query, callOptions);
}
