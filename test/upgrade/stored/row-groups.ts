import { expect } from "vitest";

import { Stage } from "#gen/weir/v1/event_pb.ts";
import { Summary } from "#gen/weir/v1/search_pb.ts";

import { sql } from "../../support/server/poison.ts";
import { type Api, event, idsOf, type Sdk, store } from "./api.ts";
import { eventually, type Kind } from "./kind.ts";

/** Enough that every release builds a row group. */
const COUNT = 2_200;
const BATCH_SIZE = 200;
const DAY_MS = 86_400_000;
const OWN = 'source = "/grouped"';

const order = (at: number) => ({
  subject: `order-${at}-of-ann`,
  extensions: { tags: at % 2 === 0 ? "even" : "odd" },
  data: {
    currency: at % 4 === 0 ? "EUR" : "USD",
    amount: 0.25,
    lines: [
      { sku: "tea", cents: 2 },
      { sku: at % 2 === 0 ? "tea" : "cola", cents: 3 },
    ],
  },
});

async function sumsOf(api: Sdk): Promise<unknown> {
  const { groups } = await api.stats({ filter: OWN, by: ["data.currency"], sum: "data.amount" });
  return groups.map(({ key, count, sum }) => [...key, count, sum]);
}

async function revenueOf(api: Sdk): Promise<unknown> {
  const { groups } = await api.stats({ filter: OWN, by: ["data.lines[*].sku"], sum: "data.lines[*].cents" });
  return groups.map(({ key, count, sum }) => [...key, count, sum]);
}

async function summariesOf({ search }: Api): Promise<unknown> {
  const summaries = [Summary.TOTAL, Summary.FACETS];
  const { total, facets } = await search.searchEvents({ filter: `${OWN} tags:even`, summaries });
  return [total!.count, facets.find(({ field }) => field === "tags")!.values];
}

export const rowGroups: Kind = {
  name: "row groups, in searches and sums",
  since: "0.1.0",
  async write({ api: old, installation }) {
    // On a day of its own, because 0.13.0 never finishes an erasure in a group that has this number.
    const huge = { datacontenttype: "application/json", data: '{"amount":1e400}' };
    await store(old, "huge", "huge", { ...huge, time: new Date(Date.now() - 9 * DAY_MS) });
    // Older than the other kinds' events, which stay on the first page of a search.
    const start = Date.now() - 600_000;
    for (let from = 0; from < COUNT; from += BATCH_SIZE) {
      const events = Array.from({ length: BATCH_SIZE }, (_, index) => from + index).map((at) =>
        event("grouped", `grouped-${at}`, { ...order(at), time: new Date(start + at) }),
      );
      await old.ingest.batchCreateEvents({ events, waitFor: Stage.STORED }, { timeoutMs: 60_000 });
    }
    await eventually(() => sql(installation, "select from events.row_group limit 1")).toHaveLength(1);
    return async ({ api }) => {
      await store(api, "grouped", "after", order(COUNT));
      const expected = [
        ["USD", 1_650, "412.5"],
        ["EUR", 551, "137.75"],
      ];
      const revenue = [
        ["tea", 2_201, "7705"],
        ["cola", 1_100, "3300"],
      ];
      expect(await sumsOf(api)).toEqual(expected);
      expect(await revenueOf(api)).toEqual(revenue);
      // Workers add list columns to the groups of releases up to 0.14.0, and payload columns to those up to 0.12.0.
      await eventually(() =>
        sql(installation, "select from events.row_group where payload_ends is null or list_ends is null"),
      ).toEqual([]);
      expect(await sumsOf(api)).toEqual(expected);
      expect(await revenueOf(api)).toEqual(revenue);
      const { groups } = await api.stats({ filter: 'source = "/huge"', by: ["type"], sum: "data.amount" });
      expect(groups.map(({ sum }) => sum)).toEqual([String(10n ** 400n)]);
      expect(await idsOf(api, 'subject = "*-17-of-*"')).toEqual(["grouped-17"]);
    };
  },
  read: summariesOf,
};
