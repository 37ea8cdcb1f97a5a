import { z } from "zod";

import { MAX_DAY_TABLES, SHORT_DAYS_AHEAD } from "#core/retention/rule.ts";
import { isSourcePattern, overlaps } from "#core/retention/sources.ts";
import { type Age } from "#core/store/age.ts";
import { periodSize } from "#core/store/periods.ts";

import { listOf, type Schema } from "./schemas.ts";
import { type Report } from "./setting.ts";

/** Whole days, such as 7d. */
export const shortDays: Schema<number> = z
  .string()
  .trim()
  .regex(/^[1-9]\d{0,4}\s*d$/, "must be whole days, such as 7d, and at least 1d")
  .transform((text) => Number.parseInt(text, 10));

const sourcePattern = z
  .string()
  .refine((text) => text !== "*", {
    error: "cannot be * alone. For all sources, use WEIR_RETENTION.",
    abort: true,
  })
  .refine(
    isSourcePattern,
    "must be an exact source, such as /api, or a prefix that ends in an ASCII character and *, such as /devices/*",
  );

/** Source patterns that do not overlap, sorted. */
export const shortSources: Schema<readonly string[]> = listOf(sourcePattern)
  .transform((patterns) => patterns.toSorted())
  .superRefine((patterns, context) => {
    if (patterns.length === 0) context.addIssue("must name at least one source");
    for (const [index, first] of patterns.entries()) {
      const second = patterns.slice(index + 1).find((other) => overlaps(first, other));
      if (second !== undefined)
        context.addIssue(`has ${first} and ${second}, which overlap. Remove one of them.`);
    }
  });

interface Values {
  readonly retention: Age | undefined;
  readonly retentionDrop: boolean | undefined;
  readonly retentionShort: number | undefined;
  readonly retentionShortSources: readonly string[] | undefined;
}

/** Reports the retention settings with which the short retention cannot work. */
export function checkShortRetention(values: Values, report: Report): void {
  const { retention, retentionDrop, retentionShort: days, retentionShortSources: sources } = values;
  if (days === undefined && sources === undefined) return;
  if (days === undefined)
    return report(
      "WEIR_RETENTION_SHORT",
      "is not set, and WEIR_RETENTION_SHORT_SOURCES needs it. Set it to a number of days, such as 7d.",
    );
  if (sources === undefined)
    return report(
      "WEIR_RETENTION_SHORT_SOURCES",
      "is not set, and WEIR_RETENTION_SHORT needs it. Name the sources whose events expire early, such as /api,/devices/*.",
    );
  if (periodSize(retention) !== "month")
    report(
      "WEIR_RETENTION",
      "must be at least 4mo or 124d, or unset, because WEIR_RETENTION_SHORT works month by month.",
    );
  if (retentionDrop === false)
    report(
      "WEIR_RETENTION_DROP",
      "is false, but WEIR_RETENTION_SHORT always deletes expired events for good. Set it to true, or unset the short retention.",
    );
  const tablesEach = days + 1 + SHORT_DAYS_AHEAD;
  if (sources.length * tablesEach > MAX_DAY_TABLES)
    report(
      "WEIR_RETENTION_SHORT",
      `would need ${sources.length * tablesEach} day tables or indices, ${tablesEach} for each item of WEIR_RETENTION_SHORT_SOURCES, and the limit is ${MAX_DAY_TABLES}. Keep fewer days, or cover several sources with one prefix, such as /devices/*.`,
    );
}
