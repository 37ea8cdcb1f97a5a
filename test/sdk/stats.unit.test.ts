import { Code, ConnectError, createRouterTransport, type MethodImpl } from "@connectrpc/connect";
import { expect, test } from "vitest";

import { SearchService } from "../../sdk/gen/weir/v1/search_pb.ts";
import { createWeirClient, type WeirClient } from "../../sdk/index.ts";

function clientOf(aggregate: MethodImpl<typeof SearchService.method.aggregateEvents>): WeirClient {
  const transport = createRouterTransport(({ rpc }) => rpc(SearchService.method.aggregateEvents, aggregate));
  return createWeirClient({ transport });
}

const groupsOf = (...counts: bigint[]) => ({ groups: counts.map((count) => ({ count })) });

test("the groups of a failed attempt are not part of the result", async () => {
  let attempts = 0;
  const weir = clientOf(async function* () {
    attempts += 1;
    yield { message: { case: "chunk", value: groupsOf(4n, 3n) } };
    if (attempts === 1) throw new ConnectError("The connection was lost.", Code.Unavailable);
    yield { message: { case: "chunk", value: groupsOf(2n) } };
    yield { message: { case: "result", value: { ...groupsOf(1n), groupCount: 9 } } };
  });
  const { groups, groupCount } = await weir.stats({ limit: 4 });
  expect([attempts, groupCount, groups.map(({ count }) => count)]).toEqual([2, 9, [4, 3, 2, 1]]);
});
