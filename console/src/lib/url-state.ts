import { useMemo } from "react";
import { navigate, useSearch } from "wouter/use-browser-location";

/** Query parameters. An empty or undefined value removes the parameter. */
export type Params = Readonly<Record<string, string | undefined>>;

/** Changes query parameters of the current page, as one history entry unless `replace` is set. */
export function setParams(changes: Params, { replace = false } = {}): void {
  const target = withParams(location.pathname, changes, location.search);
  if (target !== location.pathname + location.search) navigate(target, { replace });
}

/** The query parameters of the current page. */
export function useParams(): URLSearchParams {
  const search = useSearch();
  return useMemo(() => new URLSearchParams(search), [search]);
}

/** Like useState, for one query parameter. The fallback is left out of the URL. */
export function useUrlState(name: string, fallback = ""): [string, (value: string) => void] {
  const value = useParams().get(name) ?? fallback;
  return [value, (next) => setParams({ [name]: next === fallback ? undefined : next })];
}

/** Builds the target of a Link, such as `href("/events", { filter })`. */
export function href(path: string, params: Params = {}): string {
  return withParams(path, params, "");
}

function withParams(path: string, changes: Params, search: string): string {
  const params = new URLSearchParams(search);
  for (const [name, value] of Object.entries(changes)) {
    if (value === undefined || value === "") params.delete(name);
    else params.set(name, value);
  }
  return params.size === 0 ? path : `${path}?${params.toString()}`;
}
