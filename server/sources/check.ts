import { SOURCE_PREFIX, sourceName } from "#core/sources/name.ts";
import { DAY_MS } from "#core/time-units.ts";
import { type Source } from "#gen/weir/v1/source_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type FinalRejections, listFinalRejections } from "#postgres/sources/activity.ts";
import { listSources, MAX_SOURCES } from "#postgres/sources/sources.ts";

import { type StatusFinding, type Report } from "../status/finding.ts";
import { seemsToReject } from "./health.ts";
import { toSourceMessage } from "./mappers.ts";

const WITHOUT_RETRIES = ["github", "gitlab"] as const;

/**
 * Warns of each source that has lost a provider's request, and notes those that only reject or have never found an id.
 * Anyone can cause a rejection that is not verified, so those are no warning.
 */
export async function checkSources(database: Database, signal: AbortSignal): Promise<Report> {
  const sources = await listSources(database, { after: "", limit: MAX_SOURCES }, signal);
  const messages = sources.map((each) => toSourceMessage(each, "", undefined));
  const since = BigInt(Date.now() - DAY_MS) * 1_000n;
  const losses = await listFinalRejections(database, { since, withoutRetries: WITHOUT_RETRIES }, signal);
  const lossOf = new Map(losses.map((each) => [sourceName(each.id), warnOfLoss(each)]));
  const findings = messages.flatMap((each) => lossOf.get(each.name) ?? noteOn(each) ?? []);
  const rejectingSources = messages.filter(seemsToReject).map(({ name }) => name.slice(SOURCE_PREFIX.length));
  const others = sources.length - findings.length;
  const part = findings.length === 0 ? "sources" : "other sources";
  const detail = `${others.toLocaleString("en")} without problems`;
  return { findings, rejectingSources, summaries: others === 0 ? [] : [{ part, detail }] };
}

function warnOfLoss({ id, newestAt }: FinalRejections): StatusFinding {
  return {
    code: "SOURCE_LOST_REQUESTS",
    status: "warning",
    resource: sourceName(id),
    title: "An inbound webhook has rejected requests from its provider",
    message: "They are lost unless you fix the cause and have the provider resend them.",
    actions: [{ purpose: "To see them", command: `weir sources rejections ${sourceName(id)}`, kind: "VIEW" }],
    newestAt: Number(newestAt / 1_000n),
  };
}

function noteOn({ name, health }: Source): StatusFinding | undefined {
  const { onlyRejects, lastRejection, missingIdCount, acceptedCount } = health!;
  const about = { status: "note", resource: name } as const;
  if (onlyRejects)
    return {
      ...about,
      code: "SOURCE_ONLY_REJECTS",
      title: "An inbound webhook only rejects requests",
      message: "",
      actions: [{ purpose: "To see them", command: `weir sources rejections ${name}`, kind: "VIEW" }],
      lastError: `${lastRejection!.reason}. ${lastRejection!.likelyCause}`,
    };
  if (missingIdCount === 0n || missingIdCount < acceptedCount) return undefined;
  return {
    ...about,
    code: "SOURCE_FINDS_NO_ID",
    title: "An inbound webhook has never found an id in a request",
    message: "Requests with equal bodies are therefore deduplicated.",
    actions: [
      { purpose: "To see where Weir looks for the id", command: `weir sources get ${name}`, kind: "VIEW" },
    ],
  };
}
