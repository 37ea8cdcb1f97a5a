import { tmpdir } from "node:os";

import { timestampMs } from "@bufbuild/protobuf/wkt";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";

import { SearchService, Summary } from "#gen/weir/v1/search_pb.ts";

import { createWeirClient, type Event, type WeirClient } from "../../../sdk/index.ts";
import { startCommand } from "../../support/cli/command.ts";
import { createToken, startRpcServer } from "../../support/rpc-server.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { NEEDLE_FILTER, NEEDLES, SLICE_ENV, storeHaystack, timeOf } from "../../support/server/haystack.ts";

let weir: Weir;
let token: string;
let client: WeirClient;
beforeAll(async () => {
  weir = await startWeir({ env: SLICE_ENV });
  token = await weir.token({ scope: "events.read" });
  client = createWeirClient({ baseUrl: weir.baseUrl, token });
  await storeHaystack(weir);
}, 60_000);
afterAll(() => weir[Symbol.asyncDispose]());

const filter = NEEDLE_FILTER;
const idsOf = (events: readonly Event[]): string[] => events.map(({ cloudEvent }) => cloudEvent!.id);

describe("allow_partial", () => {
  test("returns what each call found and how far it searched, until the result is complete", async () => {
    const pages = [];
    let pageToken = "";
    do {
      const request = { filter, pageToken, allowPartial: true, summaries: [Summary.NONE] };
      const { events, searchedTo, nextPageToken } = await client.search.searchEvents(request);
      pages.push([idsOf(events), searchedTo && timestampMs(searchedTo)]);
      pageToken = nextPageToken;
    } while (pageToken !== "");
    expect(pages).toEqual([
      [["needle-10"], timeOf(999)],
      [[], timeOf(1_999)],
      [["needle-2500"], timeOf(2_999)],
      [["needle-3400"], undefined],
    ]);
  });

  test("is off by default, and page tokens work with and without it", async () => {
    const whole = await client.search.searchEvents({ filter });
    expect(whole).toMatchObject({ nextPageToken: "", partialSummaries: [], total: { count: 3n } });
    expect(whole.searchedTo).toBeUndefined();
    const partial = await client.search.searchEvents({ filter, allowPartial: true });
    const rest = await client.search.searchEvents({ filter, pageToken: partial.nextPageToken });
    expect(idsOf([...partial.events, ...rest.events])).toEqual(NEEDLES);
    const first = await client.search.searchEvents({ filter, pageSize: 2 });
    const last = await client.search.searchEvents({
      filter,
      pageToken: first.nextPageToken,
      allowPartial: true,
    });
    expect(idsOf([...first.events, ...last.events])).toEqual(NEEDLES);
  });

  test.each([
    ["time desc", "startTime", `time >= "${new Date(timeOf(999)).toISOString()}"`],
    ["time", "endTime", `time <= "${new Date(timeOf(2_500)).toISOString()}"`],
  ] as const)("summarizes the range that was scanned, in order %s", async (orderBy, bound, range) => {
    const request = { filter: "tags:hay", orderBy };
    const partial = await client.search.searchEvents({ ...request, allowPartial: true });
    const ranges = partial.partialSummaries.map((each) => [each.summary, timestampMs(each[bound]!)]);
    const time = timeOf(orderBy === "time" ? 2_500 : 999);
    expect(ranges).toEqual([Summary.FACETS, Summary.HISTOGRAM, Summary.TOTAL].map((each) => [each, time]));
    const { facets, histogram, total } = await client.search.searchEvents({ filter: `tags:hay ${range}` });
    expect(partial).toMatchObject({
      facets,
      histogram,
      total: { count: total!.count, capped: false },
      missing: [],
    });
    expect([partial.total!.exactCount, total!.exactCount]).toEqual([undefined, total!.count]);
  });

  test("makes an export report its progress, with tokens that resume it", async () => {
    const read = (pageToken: string) =>
      Array.fromAsync(client.search.exportEvents({ filter, pageToken, allowPartial: true }));
    const messages = await read("");
    expect(messages.map(({ events }) => events.length)).toEqual([1, 0, 1, 1]);
    expect(timestampMs(messages[1]!.searchedTo!)).toBe(timeOf(1_999));
    const rest = await read(messages[1]!.nextPageToken);
    expect(idsOf(rest.flatMap(({ events }) => events))).toEqual(NEEDLES.slice(1));
  });
});

describe("the SDK's iterators", () => {
  test.each([false, true])(
    "yield events as they are found, with progress (withData: %s)",
    async (withData) => {
      const seen: (string | number)[] = [];
      const onProgress = (searchedTo: Date): void => void seen.push(searchedTo.getTime());
      for await (const { id } of client.list({ filter, withData, onProgress })) seen.push(id);
      expect(seen).toEqual([NEEDLES[0], timeOf(999), timeOf(1_999), NEEDLES[1], timeOf(2_999), NEEDLES[2]]);
    },
  );

  test("stop a scan when their signal is aborted", async () => {
    const stop = new AbortController();
    const events = client.list({ filter, onProgress: () => stop.abort() }, { signal: stop.signal });
    await expect(Array.fromAsync(events)).rejects.toThrow(/canceled/);
  });
});

describe.each(["search", "export"])("weir %s", (command) => {
  const idsIn = (stdout: string): unknown[] => [...stdout.matchAll(/"id":"([^"]+)"/g)].map(([, id]) => id);

  test("prints every match of a scan", async () => {
    const env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: token };
    const run = await startCommand([command, filter, "--oldest"], { cwd: tmpdir(), env }).ended;
    expect([run.code, run.stderr, idsIn(run.stdout)]).toEqual([0, "", NEEDLES.toReversed()]);
  });

  test("shows its progress on a terminal, and says how far it came after Ctrl-C", async () => {
    const first = await client.search.searchEvents({ filter, allowPartial: true });
    const { events, nextPageToken, searchedTo } = first;
    const never = new Promise<never>(() => {});
    const server = await startRpcServer({
      routes: (router) =>
        void router.service(SearchService, {
          searchEvents: ({ pageToken }) => (pageToken === "" ? first : never),
          async *exportEvents() {
            yield { events, nextPageToken, searchedTo: searchedTo! };
            await never;
          },
        }),
    });
    onTestFinished(() => server[Symbol.asyncDispose]());
    const env = { WEIR_URL: server.url, WEIR_TOKEN: await createToken("events.read") };
    const shell = 'stty cols 120; exec "$@"';
    const running = startCommand([command, filter], { cwd: tmpdir(), env, shell, isOnTerminal: true });
    const reached = `searched back to ${new Date(timeOf(999)).toISOString()}`;
    await expect.poll(() => running.written, { timeout: 60_000 }).toContain(reached);
    expect(running.written).toContain(NEEDLES[0]);
    running.type("\u0003");
    const { code, stdout } = await running.ended;
    expect(stdout).toContain(`Interrupted after 1 event, ${reached}.`);
    expect(code).toBe(3);
  }, 90_000);
});
