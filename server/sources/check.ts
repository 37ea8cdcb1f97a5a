import { SOURCE_PREFIX } from "#core/sources/name.ts";
import { type Source } from "#gen/weir/v1/source_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { listSources, MAX_SOURCES } from "#postgres/sources/sources.ts";

import { type Finding, type Report } from "../status/finding.ts";
import { seemsToReject } from "./health.ts";
import { toSourceMessage } from "./mappers.ts";

/** Notes each source that only rejects or has never found an id. Anyone can cause a rejection, so none is a problem. */
export async function checkSources(database: Database, signal: AbortSignal): Promise<Report> {
  const sources = await listSources(database, { after: "", limit: MAX_SOURCES }, signal);
  const messages = sources.map((each) => toSourceMessage(each, "", undefined));
  const findings = messages.flatMap((each) => noteOn(each) ?? []);
  const rejectingSources = messages.filter(seemsToReject).map(({ name }) => name.slice(SOURCE_PREFIX.length));
  const others = sources.length - findings.length;
  const part = findings.length === 0 ? "sources" : "other sources";
  const detail = `${others.toLocaleString("en")} without problems`;
  return { findings, rejectingSources, summaries: others === 0 ? [] : [{ part, detail }] };
}

function noteOn({ name, health }: Source): Finding | undefined {
  const { onlyRejects, lastRejection, missingIdCount, acceptedCount } = health!;
  const about = { severity: "note", resource: name } as const;
  if (onlyRejects)
    return {
      ...about,
      code: "SOURCE_ONLY_REJECTS",
      title: "An inbound webhook only rejects requests",
      detail: `To see them, run: weir sources rejections ${name}`,
      lastError: `${lastRejection!.reason}. ${lastRejection!.likelyCause}`,
    };
  if (missingIdCount === 0n || missingIdCount < acceptedCount) return undefined;
  return {
    ...about,
    code: "SOURCE_FINDS_NO_ID",
    title: "An inbound webhook has never found an id in a request",
    detail: `Requests with equal bodies are therefore deduplicated. To see where Weir looks for the id, run: weir sources get ${name}`,
  };
}
