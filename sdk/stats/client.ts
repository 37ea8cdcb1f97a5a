import type { WeirClient } from "../client.ts";
import { SearchService } from "../gen/weir/v1/search_pb.ts";
import { createService } from "../rpc/service.ts";
import { type ClientOptions, createTransport } from "../rpc/transport.ts";
import { computeStats } from "./stats.ts";

/**
 * Creates `WeirClient.stats`. Like the other parts that are loaded on first use, it creates its own transport. Otherwise
 * a bundler splits the code that they share into more chunks, which are larger together.
 */
export function createStats(options: ClientOptions): WeirClient["stats"] {
  const search = createService(SearchService, createTransport(options), options);
  return (query, callOptions) =>
    computeStats(search, typeof options.token === "function", query, callOptions);
}
