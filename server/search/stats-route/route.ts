import { type ServiceImpl } from "@connectrpc/connect";
import { SearchService } from "#gen/weir/v1/search_pb.ts";
import { type DocumentedMethodRoute } from "../../openapi/routes.ts";
import { statsDoc } from "./doc.ts";
import { readStatsQuery } from "./query.ts";
import { toStatsJson } from "./response.ts";

/** GET /v1/stats, which calls AggregateEvents for clients that cannot read a stream, such as Grafana and curl. */
export function createStatsRoute(search: ServiceImpl<typeof SearchService>): DocumentedMethodRoute {
  return {
    path: "/v1/stats",
    method: SearchService.method.aggregateEvents,
    doc: statsDoc,
    handle(query, context) {
      const request = readStatsQuery(query);
      return toStatsJson(request, search.aggregateEvents(request, context), context.signal);
    },
  };
}
