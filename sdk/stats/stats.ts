import { timestampDate } from "@bufbuild/protobuf/wkt";
import { type Client } from "@connectrpc/connect";
import { checkKeys } from "../checks.ts";
import { type SearchService } from "../gen/weir/v1/search_pb.ts";
import { isKeptByErasure, timeOf } from "./fields.ts";
import { erasedFilterOf, findKeptSince } from "./gaps.ts";
import { createGroups } from "./groups.ts";
import { createPageReader, type Page } from "./pages.ts";
import { type Stats, type StatsQuery } from "./types.ts";

const SEARCH_PAGE_SIZE = 500;

/** Implements `WeirClient.stats`. `hasFreshTokens` means that each call of `search` gets a new token. */
export async function computeStats(
  search: Client<typeof SearchService>,
  hasFreshTokens: boolean,
  query: StatsQuery = {},
  options: { readonly signal?: AbortSignal | undefined } = {},
): Promise<Stats> {
  checkQuery(query);
  checkKeys(options, ["signal"]);
  const { filter = "", onProgress } = query;
  const groups = createGroups(query);
  const reader = createPageReader(search, hasFreshTokens, options.signal);
  const startedAt = Date.now();
  let count = 0;
  let storingBehind = false;
  const report = ({ events, searchedTo }: Page): void => {
    if (searchedTo !== undefined) onProgress?.({ count, searchedTo: timestampDate(searchedTo) });
    else if (events.length > 0) onProgress?.({ count, searchedTo: new Date(timeOf(events.at(-1)!)) });
  };

  for await (const page of reader.exportEvents(filter)) {
    for (const event of page.events) groups.add(event);
    if (page.storingBehind) storingBehind = true;
    count += page.events.length;
    report(page);
  }
  const totals = groups.result();

  // These come after the export, so that they also notice what was erased or removed during it.
  const erasedFilter = erasedFilterOf(filter, Date.now() - startedAt);
  let allErased = 0;
  if (erasedFilter !== undefined)
    for await (const page of reader.searchEvents(erasedFilter, "time desc", SEARCH_PAGE_SIZE)) {
      allErased += page.events.filter(({ eraseTime }) => eraseTime !== undefined).length;
      report(page);
    }
  const possiblyErased = Math.max(0, allErased - totals.erased);
  const keptSince = await findKeptSince(reader, filter, startedAt);
  const isOnlyCounted =
    query.sum === undefined && erasedFilter === undefined && (query.by ?? []).every(isKeptByErasure);
  const leftOut = totals.missing + totals.notNumbers + (isOnlyCounted ? 0 : totals.erased) + possiblyErased;
  const complete = leftOut === 0 && keptSince === undefined && !storingBehind;
  return { complete, storingBehind, possiblyErased, keptSince, ...totals };
}

function checkQuery(query: StatsQuery): void {
  checkKeys(query, ["filter", "sum", "by", "timeZone", "onProgress"]);
  const { filter = "", sum = "", by = [] } = query;
  if (typeof filter !== "string") throw new TypeError("filter must be a string");
  if (typeof sum !== "string") throw new TypeError('sum must be one field, such as "data.amount"');
  if (!Array.isArray(by) || by.some((name) => typeof name !== "string"))
    throw new TypeError('by must be an array of fields, such as ["data.currency"]');
}
