import { Provider, type Rejection, type Source } from "../../sdk/admin.ts";
import { describeIds, describeReach, notableCounts } from "../../lib/frontend/sources/hints.ts";
import { describeRetries, urlForProvider } from "../../lib/frontend/sources/retries.ts";
import { fields, nameOf, table, time } from "../command/layout.ts";
import { formatCount } from "../output/progress.ts";
import { describeScheme } from "../signatures/scheme-options.ts";
import { sourceId } from "./name.ts";

/** Formats sources as a table. */
export function describeSources(sources: readonly Source[]): string {
  const rows = sources.map((source) => [
    sourceId(source.name),
    nameOf(Provider, source.scheme!.provider),
    count(source.health?.acceptedCount),
    count(source.health?.rejectedCount),
    time(source.health?.lastAcceptTime) || "never",
    urlForProvider(source),
  ]);
  const warning = sources[0]?.urlWarning;
  const list = table(
    ["ID ", "PROVIDER ", "ACCEPTED", "REJECTED", "LAST ACCEPTED ", "URL "],
    rows,
    "No sources. Create one with: weir sources create ID --provider stripe",
  );
  return warning ? list + describeWarnings([warning]) : list;
}

/** Formats a source's settings, and what it has received. */
export function describeSource(source: Source): string {
  const { locations, health } = source;
  const last = health?.lastRejection;
  const byReason = Object.entries(health?.rejectedCounts ?? {})
    .toSorted(([, a], [, b]) => Number(b - a))
    .map(([reason, each]) => `${count(each)} ${reason}`);
  return fields([
    ["Source", source.name],
    ["Description", source.description],
    ["URL", urlForProvider(source)],
    ["Warning", source.urlWarning],
    ["Verify token", source.verifyToken],
    ["Secret", source.lacksSecret ? "none yet, so every event is rejected" : ""],
    ["Provider", describeScheme(source.scheme!)],
    ["Retries a 503", describeRetries(source)],
    ["Id from", describeIds(source)],
    ["Type from", locations?.type],
    ["Subject from", locations?.subject],
    ["Kept headers", source.keptHeaders.join(", ")],
    ["Kept parameters", source.keptQueryParameters.join(", ")],
    ["Tenant", source.tenant],
    ["Old secret", source.oldSecretExpireTime && `valid until ${time(source.oldSecretExpireTime)}`],
    [
      "Accepted",
      health?.lastAcceptTime &&
        `${count(health.acceptedCount)}, the latest at ${time(health.lastAcceptTime)}`,
    ],
    ...notableCounts(source).map(([label, each, outcome]) => [label, `${count(each)}, ${outcome}`] as const),
    ["Last handshake", time(health?.lastHandshakeTime)],
    ["Rejected", byReason.join(", ")],
    ["Last rejection", last && `${time(last.time)}: ${last.likelyCause}`],
  ]);
}

/** Formats rejected requests as a table. */
export function describeRejections(rejections: readonly Rejection[]): string {
  const rows = rejections.map((each) => [
    time(each.time),
    each.reason,
    each.verified ? "yes" : "no",
    each.deliveryId || "-",
    each.likelyCause,
  ]);
  const titles = ["TIME ", "REASON ", "VERIFIED ", "DELIVERY ID ", "LIKELY CAUSE "];
  return table(titles, rows, "No rejected requests. A new one appears within a few seconds.");
}

/** Formats the server's warnings. */
export function describeWarnings(warnings: readonly string[]): string {
  return warnings.map((warning) => `Warning: ${warning}\n`).join("");
}

/** What to do with a new source. */
export function describeNextSteps(source: Source): string {
  const id = sourceId(source.name);
  const reach = describeReach(source);
  const steps = [
    `Give the provider the URL${source.verifyToken && " and the verify token"}.${reach === undefined ? "" : ` ${reach}`}`,
    ...(!source.lacksSecret
      ? []
      : [
          "Save the provider's secret. Until then, every request is rejected:\n" +
            `     weir sources rotate-secret ${id} --secret-env VARIABLE --overlap 0`,
        ]),
    `See what has arrived, or why it was rejected:\n     weir sources get ${id}`,
    "Forward the events to your handler, signed with the secret that it checks:\n" +
      `     weir subscriptions create ${id} --source ${id} --webhook URL --secret-env VARIABLE`,
  ];
  return `\nNext:\n${steps.map((step, at) => `${at + 1}. ${step}\n`).join("")}`;
}

function count(value = 0n): string {
  return formatCount(Number(value));
}
