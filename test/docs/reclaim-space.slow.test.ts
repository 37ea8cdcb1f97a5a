import { expect, test } from "vitest";

import { mergeTerms } from "#event-store/postgres/search/term-index.ts";
import { type Database } from "#postgres/db/pool.ts";

import { append, maintain, noonOf, openTestDatabase } from "../support/short-retention.ts";
import { blocksOf } from "../support/markdown.ts";
import { shortRule } from "../support/retention.ts";

const BLOCKS = blocksOf("docs/operating/upgrading-from-older-releases.md").map(({ text }) => text);

/** The statement that the block with this text passes to psql. */
function statementWith(text: string): string {
  const block = BLOCKS.find((each) => each.includes(text))!;
  return /-c (["'])([^]*)\1\s*$/.exec(block)![2]!;
}

async function findLargest(db: Database): Promise<{ table: string; index: string; bytes_per_event: number }> {
  return (await db.pool.query(statementWith("bytes_per_event"))).rows[0];
}

/** Vacuums a table, and returns the reusable pages of its term index. */
async function countReusable(db: Database, table: string): Promise<number> {
  const client = await db.pool.connect();
  let output = "";
  client.on("notice", ({ message }) => (output += message));
  await client.query(statementWith("index_cleanup on").replace("events.event_2026_11", table));
  client.release(true);
  return Number(/terms.*": pages: \d+ in total, .* (\d+) reusable/.exec(output)![1]);
}

test.each([
  { kind: "a month", sources: [], rebuilds: "its index" },
  { kind: "a day of a short retention", sources: ["/api"], rebuilds: "its index" },
  { kind: "a day of a short retention", sources: ["/api"], rebuilds: "every index" },
])(
  "the manual finds the unused space of $kind, and reclaims it from $rebuilds",
  async ({ sources, rebuilds }) => {
    const db = await openTestDatabase();
    await maintain(db, shortRule(2, ...sources), noonOf(10));
    const events = Array.from({ length: 3_000 }, (_, n) => ({
      id: `${n}`,
      source: "/api",
      time: noonOf(10) + n,
    }));
    await append(db, ...events);
    await mergeTerms(db);
    const { table, index } = await findLargest(db);
    expect(table.startsWith("events.event_2")).toBe(sources.length === 0);
    expect(await countReusable(db, table)).toBeGreaterThan(50);
    const before = await findLargest(db);

    const rebuilt = rebuilds === "its index" ? index : "events.event_terms_idx";
    await db.pool.query(statementWith("reindex index").replace(/events\.\w+/, rebuilt));
    const after = await findLargest(db);
    expect(after.index).toBe(index);
    expect(after.bytes_per_event).toBeLessThan(before.bytes_per_event / 2);
    expect(await countReusable(db, table)).toBe(0);
    expect(await mergeTerms(db)).toEqual({ bytes: 0 });
  },
);
