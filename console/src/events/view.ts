import { and, problemsOf, quote } from "../filter/conditions.ts";
import { createStore } from "../lib/store.ts";

/** What the Events page shows. All of it is in the URL. */
export interface View {
  readonly filter: string;
  /** A time in filter syntax, such as "now-1h", or "all". */
  readonly from: string;
  /** Empty for no upper limit. */
  readonly to: string;
  /** Events that were received after this RFC 3339 time are left out. Empty for no limit. */
  readonly asOf: string;
  readonly isLive: boolean;
  readonly isOldestFirst: boolean;
  /** Fields in filter syntax. */
  readonly columns: readonly string[];
}

/** The columns of a new view, after the time. */
export const DEFAULT_COLUMNS: readonly string[] = ["severity", "type", "source", "subject", "payload"];

/** The start of the time range over which a live view is summarized. */
export const LIVE_FROM = "now-15m";

const MAX_COLUMNS = 20;
const VIEW_PARAMS = new Set(["filter", "from", "to", "asof", "live", "order", "columns"]);

/** The parameters of a query string that describe its view, without those of a dialog that is open over it. */
export function viewParamsOf(params: URLSearchParams): Record<string, string> {
  return Object.fromEntries([...params].filter(([name]) => VIEW_PARAMS.has(name)));
}

/** Reads a view from the query string. */
export function viewOf(params: URLSearchParams): View {
  // A quoted name in a path may contain a comma.
  const columns = params.get("columns")?.match(/(?:"(?:[^"\\]|\\.)*"|[^,"])+/g) ?? DEFAULT_COLUMNS;
  return {
    filter: params.get("filter") ?? "",
    from: params.get("from") ?? "now-24h",
    to: params.get("to") ?? "",
    asOf: params.has("live") ? "" : (params.get("asof") ?? ""),
    isLive: params.has("live"),
    isOldestFirst: params.get("order") === "oldest",
    columns: [...new Set(columns)].slice(0, MAX_COLUMNS),
  };
}

/** The view's filter together with its time range. */
export function rangedFilter({ filter, from, to, asOf, isLive }: View): string {
  // Appending to an invalid filter would change the error, or even make it valid.
  if (problemsOf(filter).length > 0) return filter;
  if (isLive) return and(filter, `time >= ${LIVE_FROM}`);
  const literal = (time: string): string => (/^now[\w+-]*$/.test(time) ? time : quote(time));
  return and(
    filter,
    from === "all" ? "" : `time >= ${literal(from)}`,
    to === "" ? "" : `time < ${literal(to)}`,
    receivedBy(asOf),
  );
}

/** The condition for a view's `asOf`, which is empty if that is. */
export function receivedBy(asOf: string): string {
  return asOf === "" ? "" : `receive_time <= ${quote(asOf)}`;
}

/** The query string of the last visit to the Events page, to which the Event page returns. */
export const lastSearch = createStore<string | undefined>(undefined);
