import { useQuery } from "@connectrpc/connect-query";
import { useEffect, useEffectEvent, useRef } from "react";
import { useLocation, useSearch } from "wouter";

import { type Erasure, ErasureService } from "#gen/weir/admin/v1/erasure_pb.ts";
import { queryClient } from "../api/client.ts";
import { useMissingScope } from "../auth/session.ts";
import { toMs } from "../lib/format.ts";
import { erasureChanges } from "./changes.ts";

const POLL_MS = 2000;

/**
 * Keeps erased content out of the console's caches, whoever started the erasure, if the token may list erasures. It reads
 * the list after every action and every change of the URL, when the tab is shown again, and repeatedly while one is running.
 */
export function ErasureWatcher(): null {
  const enabled = useMissingScope("events.erase") === undefined;
  const { data, refetch } = useQuery(
    ErasureService.method.listErasures,
    {},
    {
      enabled,
      refetchOnWindowFocus: true,
      refetchInterval: ({ state }) => state.data?.erasures.some(isErasing) === true && POLL_MS,
    },
  );
  const url = `${useLocation()[0]}?${useSearch()}`;
  const check = useEffectEvent(() => void (enabled && refetch({ cancelRefetch: false })));
  useEffect(() => check(), [url]);

  const previous = useRef<readonly Erasure[]>(undefined);
  useEffect(() => {
    if (data === undefined) return;
    const known = new Set((previous.current ?? data.erasures).map(versionOf));
    previous.current = data.erasures;
    const changed = data.erasures.filter((each) => !each.dryRun && !known.has(versionOf(each)));
    if (changed.length > 0) forgetContent({ hasEnded: !changed.every(isErasing) });
  }, [data]);
  return null;
}

function isErasing({ dryRun, endTime }: Erasure): boolean {
  return !dryRun && endTime === undefined;
}

function versionOf({ name, state, updateTime }: Erasure): string {
  return JSON.stringify([name, state, updateTime && toMs(updateTime)]);
}

/** Drops what is not on screen. What is on screen is read again only at the end, so that a long erasure does not keep interrupting it. */
function forgetContent({ hasEnded }: { readonly hasEnded: boolean }): void {
  queryClient.removeQueries({ predicate: (query) => query.getObserversCount() === 0 });
  if (hasEnded) {
    // A query that runs only on request, such as a statistic, would keep its data if it were only invalidated.
    void queryClient.resetQueries({ type: "inactive" });
    void queryClient.invalidateQueries();
  }
  const { steps, ends } = erasureChanges.get();
  erasureChanges.set({ steps: steps + 1, ends: hasEnded ? ends + 1 : ends });
}
