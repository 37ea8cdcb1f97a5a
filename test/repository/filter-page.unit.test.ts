import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";

import { decodeBatchJson } from "#core/cloudevents/batch-json.ts";
import { createEvaluator } from "#core/filter/evaluate.ts";
import { type ExaminedEvent, examine } from "#core/filter/examine.ts";
import { parseFilter } from "#core/filter/parse.ts";
import { printFilter } from "#core/filter/print.ts";

// Runs the examples in docs/reference/filter.md, so that the page stays correct.

const page = readFileSync(fileURLToPath(new URL("../../docs/reference/filter.md", import.meta.url)), "utf8");
const NOON = Date.UTC(2026, 10, 30, 12);

const events: readonly ExaminedEvent[] = readEvents(/```json\n([^]*?)```/.exec(page)?.[1] ?? "");

function readEvents(json: string): ExaminedEvent[] {
  const batch = decodeBatchJson(Buffer.from(json), 100);
  if (!batch.ok) throw new Error(batch.violations[0].description);
  return batch.value.map((decoded, index) => {
    if (!decoded.ok) throw new Error(decoded.violations[0].description);
    const event = decoded.value;
    return examine({
      event,
      acceptTime: (event.time?.seconds ?? 0) * 1_000,
      principal: "page",
      traceParent: undefined,
      traceState: undefined,
      position: { topic: "weir.events.v1", partition: 0, offset: BigInt(101 + index) },
    });
  });
}

/** The cells of each row in the table with these headings. The first cell is a filter. */
function rowsOf(...headings: readonly string[]): string[][] {
  const lines = page.split("\n");
  const start = lines.indexOf(`| ${headings.join(" | ")} |`) + 2;
  const end = lines.findIndex((line, index) => index > start && !line.startsWith("|"));
  return lines.slice(start, end).map((line) => {
    const [filter = "", ...cells] = line
      .slice(1, -1)
      .split(" | ")
      .map((cell) => cell.trim());
    return [filter.replace(/^`(.*)`$/, "$1"), ...cells];
  });
}

const examples = rowsOf("filter", "matches", "because");
const rejections = rowsOf("refused", "because");

describe("docs/reference/filter.md", () => {
  it("has its sample events and at least twenty examples that match some of them", () => {
    expect(events.map(({ stored }) => stored.event.id)).toEqual([
      "paid",
      "declined",
      "created",
      "full",
      "beat",
    ]);
    expect(examples.length).toBeGreaterThanOrEqual(20);
    expect(examples.filter(([, matches]) => matches !== "none").length).toBeGreaterThanOrEqual(20);
    expect(rejections.length).toBeGreaterThanOrEqual(5);
  });

  it.each(examples)("%s matches %s", (text, matches) => {
    const parsed = parseFilter(text);
    const filter = parsed.ok ? parsed.value : undefined;
    expect(filter).toBeDefined();
    const evaluator = createEvaluator(filter);
    const found = events.filter((event) => evaluator(event, NOON)).map(({ stored }) => stored.event.id);
    expect(found.join(", ") || "none").toBe(matches);
  });

  it.each(rejections)("%s is rejected", (text, because) => {
    const parsed = parseFilter(text);
    expect(parsed.ok ? [] : parsed.violations.map(({ description }) => description)).toEqual(
      because.split("<br>"),
    );
  });

  it("gives the correct canonical form of its first example", () => {
    const first = /^ {4}(type = .*)$/m.exec(page)?.[1] ?? "";
    const parsed = parseFilter(first);
    expect(/is `(type = [^`]*)`\.\n$/.exec(page)?.[1]).toBe(
      parsed.ok ? printFilter(parsed.value) : parsed.violations,
    );
  });

  it("has valid filters in its introduction", () => {
    const filters = [...page.matchAll(/^ {4}((?:type|source) = .*)$/gm)].map(([, text]) => text ?? "");
    expect(filters).toHaveLength(2);
    for (const text of filters) expect(parseFilter(text).ok).toBe(true);
  });
});
