import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { Severity } from "#gen/weir/v1/event_pb.ts";
import { type SearchEventsResponse, Summary } from "#gen/weir/v1/search_pb.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";

import { openDatabase, sketchEvent } from "../../support/postgres/fixture.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { type Clients, createClients, PROTOCOLS, rejectionOf } from "../../support/server/clients.ts";

let weir: Weir;
let token: string;
let database: Database;
let clients: Clients;
beforeAll(async () => {
  weir = await startWeir({ env: { WEIR_SEARCH_FACET_EXTENSIONS: "tenant,region" } });
  token = await weir.token({ scope: "events.read" });
  database = openDatabase(weir.databaseUrl);
  clients = createClients(weir.baseUrl, token);
  await transaction(database, (tx) => insertEvents(tx, EVENTS));
});
afterAll(async () => {
  await database[Symbol.asyncDispose]();
  await weir[Symbol.asyncDispose]();
});

/** An hour ago. The events are one second apart from here. */
const START = Math.floor(Date.now() / 60_000) * 60_000 - 3_600_000;
const EVENTS: readonly StoredEvent[] = Array.from({ length: 60 }, (_, index) =>
  sketchEvent({
    id: `e${index}`,
    source: index % 2 === 0 ? "/even" : "/odd",
    type: index % 3 === 0 ? "com.acme.order.placed" : "com.acme.order.paid",
    subject: index < 4 ? `subject ${index}` : undefined,
    time: new Date(START + index * 1_000).toISOString(),
    datacontenttype: "application/json",
    data: new TextEncoder().encode(
      JSON.stringify({ amount: index, note: index === 7 ? "card declined" : "" }),
    ),
    extensions: new Map([
      ["tenant", index < 50 ? "acme" : "other"],
      ...(index % 10 === 0 ? [["severitytext", "ERROR"] as const] : []),
      ...(index % 5 === 0 ? [["tags", "eu, retail"] as const] : []),
    ]),
    offset: BigInt(index),
  }),
);

const ids = ({ events }: SearchEventsResponse): string[] => events.map(({ cloudEvent }) => cloudEvent!.id);
const found = async (filter: string): Promise<string[]> =>
  ids(await clients.search.searchEvents({ filter, pageSize: 500 }));

describe("SearchEvents with a filter", () => {
  test.each([
    ['type = "com.acme.*.paid" source = /odd data.amount < 12', ["e11", "e7", "e5", "e1"]],
    ['"card declined"', ["e7"]],
    ["severity >= WARN AND NOT ext.tenant = acme", ["e50"]],
    ["tags:eu -source:/odd data.amount >= 39.5", ["e50", "e40"]],
    ["subject:* time > now-2h", ["e3", "e2", "e1", "e0"]],
    ["time < now-2h", []],
  ])("finds the events that match %s", async (filter, expected) => {
    expect(await found(filter)).toEqual(expected);
  });

  test("accepts a page token with an equivalent filter, but not with a different one", async () => {
    const filter = "source = /even AND ext.tenant = acme";
    const first = await clients.search.searchEvents({ filter, pageSize: 10 });
    const { nextPageToken: pageToken } = first;
    const second = await clients.search.searchEvents({
      filter: '(source="/even") ext.tenant:"acme"',
      pageToken,
    });
    expect([...ids(first), ...ids(second)]).toEqual(Array.from({ length: 25 }, (_, at) => `e${48 - 2 * at}`));
    expect(second.nextPageToken).toBe("");
    for (const other of ["", "source = /even", "source = /even ext.tenant = other"]) {
      const rejection = await rejectionOf(clients.search.searchEvents({ filter: other, pageToken }));
      expect(rejection).toMatchObject({ code: Code.InvalidArgument, reason: "INVALID_PAGE_TOKEN" });
    }
  });

  test("keeps the first page's value of now on later pages", async () => {
    const [relative, open] = [{ filter: "time <= now", orderBy: "time" }, { orderBy: "time" }];
    const nextPages = await Promise.all(
      [relative, open].map(async (request) => {
        const { nextPageToken } = await clients.search.searchEvents({ ...request, pageSize: 30 });
        return { ...request, pageToken: nextPageToken };
      }),
    );
    const later = sketchEvent({ id: "later", time: new Date(Date.now() + 1).toISOString(), offset: 60n });
    await transaction(database, (tx) => insertEvents(tx, [later]));
    await expect.poll(() => found(relative.filter)).toContain("later");
    const rest = await Promise.all(nextPages.map((request) => clients.search.searchEvents(request)));
    expect(rest.map((page) => ids(page).at(-1))).toEqual(["e59", "later"]);
  });

  test.each(PROTOCOLS)(
    "reports every violation in the filter and other fields, over %s",
    async (protocol) => {
      const { search } = createClients(weir.baseUrl, token, protocol);
      const filter = 'typ = "a" severity > BAD "unclosed';
      const rejection = await rejectionOf(
        search.searchEvents({ filter, pageSize: -1, pageToken: "made-up", orderBy: "id" }),
      );
      expect(rejection).toMatchObject({ code: Code.InvalidArgument, reason: "INVALID_PAGE_SIZE" });
      expect(rejection.violations).toEqual([
        {
          field: "filter",
          reason: "INVALID_FILTER",
          description: expect.stringMatching(/^At 0: .*"typ".*Did you mean type\?/) as string,
        },
        {
          field: "filter",
          reason: "INVALID_FILTER",
          description: expect.stringMatching(/^At 21: .*"BAD".* Expected: TRACE, /) as string,
        },
        {
          field: "filter",
          reason: "INVALID_FILTER",
          description: expect.stringMatching(/^At 25: .*Missing closing quote/) as string,
        },
        expect.objectContaining({ field: "order_by" }),
        expect.objectContaining({ field: "page_token", reason: "INVALID_PAGE_TOKEN" }),
        expect.objectContaining({ field: "page_size" }),
      ]);
      const alone = await rejectionOf(search.searchEvents({ filter: "type = a AND tags = b" }));
      expect(alone).toMatchObject({
        reason: "INVALID_FILTER",
        metadata: { position: "13", suggestion: "tags:b" },
      });
    },
  );
});

describe("search summaries", () => {
  const filter = "ext.tenant = acme";
  /** Shows which summaries a response has. */
  const parts = ({ facets, histogram, total, missing }: SearchEventsResponse): unknown => {
    return { facets: facets.length, buckets: histogram?.buckets.length, total: total?.count, missing };
  };
  const NONE = { facets: 0, buckets: undefined, total: undefined, missing: [] };

  test("default to all on the first page and none on later pages", async () => {
    const first = await clients.search.searchEvents({ filter, pageSize: 1 });
    expect(first.facets.map(({ field }) => field)).toEqual([
      "type",
      "source",
      "subject",
      "severity",
      "tags",
      "ext.tenant",
      "ext.region",
    ]);
    expect(parts(first)).toEqual({ facets: 7, buckets: 50, total: 50n, missing: [] });
    const later = { filter, pageSize: 1, pageToken: first.nextPageToken };
    const partsFor = async (request: object): Promise<unknown> =>
      parts(await clients.search.searchEvents(request));
    expect(await partsFor(later)).toEqual(NONE);
    expect(await partsFor({ ...later, summaries: [Summary.TOTAL] })).toEqual({ ...NONE, total: 50n });
    expect(await partsFor({ filter, summaries: [Summary.NONE] })).toEqual(NONE);
    const two = [Summary.HISTOGRAM, Summary.NONE, Summary.FACETS];
    expect(await partsFor({ filter, summaries: two })).toEqual({ ...NONE, facets: 7, buckets: 50 });
  });

  test("list the most frequent values, each facet ignoring conditions on its own field", async () => {
    const { facets } = await clients.search.searchEvents({
      filter: `${filter} type = com.acme.order.placed`,
      pageSize: 1,
    });
    const values = Object.fromEntries(
      facets.map((facet) => [facet.field, facet.values.map(({ value, count }) => `${value} ${count}`)]),
    );
    expect(values).toEqual({
      type: ["com.acme.order.paid 33", "com.acme.order.placed 17"],
      source: ["/even 9", "/odd 8"],
      subject: ["subject 0 1", "subject 3 1"],
      severity: ["ERROR 2"],
      tags: ["eu 4", "retail 4"],
      "ext.tenant": ["acme 17", "other 3"],
      "ext.region": [],
    });
    expect(facets.every(({ capped }) => !capped)).toBe(true);
    // Facet values are valid in filters.
    expect(await found(`${filter} severity = ERROR tags:retail type = com.acme.order.placed`)).toEqual([
      "e30",
      "e0",
    ]);
  });

  test("include a histogram by severity without gaps", async () => {
    const { histogram } = await clients.search.searchEvents({
      filter: "data.amount >= 10 data.amount <= 20 (-tags:eu OR severity = ERROR) data.amount < 30",
      pageSize: 1,
    });
    expect(histogram?.interval).toMatchObject({ seconds: 1n, nanos: 0 });
    const buckets = histogram!.buckets.map(({ startTime, count, countBySeverity }) => [
      (Number(startTime!.seconds) * 1_000 - START) / 1_000,
      Number(count),
      Object.fromEntries(countBySeverity.map(({ severity, count: of }) => [severity, Number(of)])),
    ]);
    expect(buckets).toEqual(
      Array.from({ length: 11 }, (_, at) => {
        const index = 10 + at;
        if (index % 10 === 0) return [index, 1, { [Severity.ERROR]: 1 }];
        return index === 15 ? [index, 0, {}] : [index, 1, { [Severity.UNSPECIFIED]: 1 }];
      }),
    );
  });

  test("are empty if nothing matches", async () => {
    const response = await clients.search.searchEvents({ filter: "id = none" });
    expect(parts(response)).toEqual({ ...NONE, facets: 7, total: 0n });
    expect(response.facets.flatMap(({ values }) => values)).toEqual([]);
  });

  test("are rejected by index if unknown", async () => {
    const summaries = [Summary.TOTAL, Summary.UNSPECIFIED, 9 as Summary];
    const rejection = await rejectionOf(clients.search.searchEvents({ summaries }));
    expect(rejection.violations.map(({ field }) => field)).toEqual(["summaries[1]", "summaries[2]"]);
  });
});
