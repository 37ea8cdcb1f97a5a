import { createClient } from "@connectrpc/connect";

import { SearchService } from "#gen/weir/v1/search_pb.ts";
import { TenantService } from "#gen/weir/v1/tenant_pb.ts";

import { END, TYPES } from "../search/events.ts";
import { connect, startSearchServer } from "../search/server.ts";
import { alternate, printRatio } from "../support/rounds.ts";
import { type Queries } from "./queries.ts";
import { ALL, type Question } from "./questions.ts";
import { checkAgainstSql, medianMs } from "./repeated.ts";

// Times the sums that need a condition for which row groups have no column: a viewer's, and one with a bound on `receive_time`.

const VIEWER_FILTER = 'ext.region = "eu-1"';
const OF_VIEWER: Question = {
  ...ALL,
  what: "a viewer's sum of one type in one region",
  sql: { ...ALL.sql, where: `type = '${TYPES[0]}' and extensions ->> 'region' = 'eu-1'` },
};

/** Times a viewer token's sum in turns with an operator's sum of the same events. */
export async function measureViewer(queries: Queries): Promise<void> {
  await using server = await startSearchServer(queries.store);
  const tenants = createClient(TenantService, connect(server.baseUrl, server.token));
  // A token may make only ten calls a second, so each round has its own.
  async function newViewer() {
    const { secret } = await tenants.createViewerToken({ types: [TYPES[0]!], filter: VIEWER_FILTER });
    return createClient(SearchService, connect(server.baseUrl, secret));
  }
  const ofOperator = { ...ALL.request, filter: `type = "${TYPES[0]}" AND ${VIEWER_FILTER}` };
  const took = await alternate(queries.rounds, {
    ours: async () => await medianMs(await newViewer(), OF_VIEWER.request),
    theirs: () => medianMs(server.client, ofOperator),
  });
  await checkAgainstSql(queries, await newViewer(), OF_VIEWER);
  printRatio({
    what: OF_VIEWER.what,
    unit: "ms",
    target: { atMost: 1.5 },
    ...took,
    whose: "for an operator",
  });
}

const hoursAgo = (hours: number): string => new Date(END - hours * 3_600_000).toISOString();

/** Times sums with a bound on `receive_time`, in turns with the same sums without it. */
export async function measureReceived(queries: Queries): Promise<void> {
  await using server = await startSearchServer(queries.store);
  const periodEnd = hoursAgo(24);
  const inPeriod = `time < "${periodEnd}"`;
  const closedAt = hoursAgo(21);
  const cases: readonly Question[] = [
    {
      what: "a sum of six days, as received three hours later",
      request: { ...ALL.request, filter: `${inPeriod} AND receive_time < "${closedAt}"` },
      sql: { ...ALL.sql, where: `occurred_at < '${periodEnd}' and receive_time < '${closedAt}'` },
    },
    {
      what: "a sum of all that was received in six days",
      request: { ...ALL.request, filter: `receive_time < "${periodEnd}"` },
      sql: { ...ALL.sql, where: `receive_time < '${periodEnd}'` },
    },
  ];
  for (const question of cases) {
    const took = await alternate(queries.rounds, {
      ours: () => medianMs(server.client, question.request),
      theirs: () => medianMs(server.client, { ...ALL.request, filter: inPeriod }),
    });
    await checkAgainstSql(queries, server.client, question);
    printRatio({ what: question.what, unit: "ms", target: { atMost: 3 }, ...took, whose: "by time alone" });
  }
}
