import { useQuery } from "@tanstack/react-query";
import { Fragment } from "react";
import { Link } from "wouter";

import { onlyRejects } from "#sdk/sources/hints.ts";
import { allPages, api } from "../admin/clients.ts";
import { idOf } from "../admin/values.tsx";
import { useMissingScope } from "../auth/session.ts";
import { formatCount } from "../lib/format.ts";
import { href } from "../lib/url-state.ts";
import { Notice } from "../ui/feedback.tsx";

const MAX_NAMED = 5;

/** Names the sources that only reject. Anyone can send a request that is rejected, so they do not count as problems. */
export function SourceNotes() {
  const { data: names = [] } = useQuery({
    queryKey: ["sources that only reject"],
    async queryFn({ signal }) {
      const pages = await allPages((paging) => api.sources.listSources(paging, { signal }));
      return pages.flatMap(({ sources }) =>
        sources.filter((source) => onlyRejects(source)).map(({ name }) => name),
      );
    },
    enabled: useMissingScope("sources.read") === undefined,
    refetchInterval: 10_000,
  });
  if (names.length === 0) return null;
  return (
    <Notice>
      <strong>
        {names.length === 1 ? "An inbound webhook only rejects" : "Some inbound webhooks only reject"}{" "}
        requests.
      </strong>{" "}
      See why:{" "}
      {names.slice(0, MAX_NAMED).map((name, index) => (
        <Fragment key={name}>
          {index > 0 && ", "}
          <Link href={href("/sources", { name })}>{idOf(name)}</Link>
        </Fragment>
      ))}
      {names.length > MAX_NAMED && ` and ${formatCount(names.length - MAX_NAMED)} more`}
    </Notice>
  );
}
