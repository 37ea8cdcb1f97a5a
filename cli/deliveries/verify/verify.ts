import { durationMs, timestampFromMs, timestampMs } from "@bufbuild/protobuf/wkt";

import { DAY_MS } from "../../../lib/core/time-units.ts";
import { type ListDeliveriesResponse } from "../../../sdk/gen/weir/v1/delivery_pb.ts";
import { createWeirClient, Summary, type WeirClient } from "../../../sdk/index.ts";
import { timestamp } from "../../command/arguments.ts";
import { type WeirCommand } from "../../command/command.ts";
import { connect, type ConnectionOptions, isTenant } from "../../command/connection.ts";
import { jsonLine } from "../../command/json.ts";
import { toText } from "../../command/layout.ts";
import { formatTimestamp, type Timestamp, toDate } from "../../command/time.ts";
import { UsageError } from "../../command/usage-error.ts";
import { warnOfUnknownTypes } from "../../event-types/unknown-types.ts";
import { openOutput } from "../../output/output.ts";
import { formatCount, plural, showProgress } from "../../output/progress.ts";
import { filterOption, type Selection } from "../recover.ts";
import { addTenantOption, subscriptionName, type TenantOption } from "../subcommand.ts";
import { findGap } from "./coverage.ts";
import {
  type ErasedEffect,
  findEffectsKeptSince,
  findErased,
  findLosses,
  findUnstored,
  hasUnstoredBefore,
} from "./doubts.ts";
import { type Evidence, type Expectation, gatherEvidence, toMicros } from "./evidence.ts";
import { type Circumstances, judge, type Verdict } from "./judge.ts";

interface Options extends ConnectionOptions, TenantOption, Selection, Expectation {
  readonly exactlyOne?: true;
  readonly json?: true;
}

type Period = Readonly<Record<"since" | "until", Timestamp>>;
type Counts = Record<Verdict["outcome"], number>;

/** How long an effect may take to be stored. */
const SETTLE_MS = 5 * 60_000;
const INCLUDE_RECENT = "By default the last five minutes are left out. To include them, use --until now.";
const UNSTORED =
  "Events that were accepted before the end of this period may not be stored yet, so they have no delivery to check. Check `weir status`, and verify again.";

/** Defines `weir deliveries verify`. */
export function defineVerify(group: WeirCommand): void {
  addTenantOption(group.command("verify"))
    .description(
      "List the delivered events that caused no expected event, and the events that cannot be checked. The command changes nothing. See docs/guides/verifying.md",
    )
    .argument("<subscription>", "the subscription's id")
    .addOption(filterOption("the event that each delivery should cause", "--expect").makeOptionMandatory())
    .addOption(filterOption("only events that match this filter should have an effect"))
    .option("--exactly-one", "also list the events that caused more than one expected event")
    .option(
      "--since <time>",
      "only deliveries created since this time, such as now-2d or an RFC 3339 time (default: a day before --until)",
      timestamp,
    )
    .option(
      "--until <time>",
      "only deliveries created before this time (default: now-5m, less the subscription's delay)",
      timestamp,
    )
    .option("--json", "print one line of JSON for each listed delivery, and one with the summary")
    .connectionOptions("the scopes subscriptions.read, events.read and admin.read")
    .exitCodes({
      0: "every delivery led to an expected event",
      1: "some delivered events led to no expected event, or with --exactly-one to several",
      2: "invalid arguments or filter",
      3: "a call failed",
      4: "no effect is known to be missing, but not everything could be checked, or there was nothing to check",
    })
    .handler(verify);
}

async function verify(options: Options, subscription: string): Promise<number> {
  const { client } = connect(options, createWeirClient);
  const parent = subscriptionName(subscription, options);
  await checkRequest(client, options);
  const defaultUntil = await findDefaultUntil(client, parent);
  const period = choosePeriod(options, defaultUntil);
  const losses = await findLosses(client);
  const unstored = (await hasUnstoredBefore(client, toDate(period.until).getTime())) ? [UNSTORED] : [];
  const circumstances = await readCircumstances(client, period, options, losses);
  const output = openOutput();
  const counts: Counts = { verified: 0, missing: 0, duplicated: 0, unknown: 0, undelivered: 0, skipped: 0 };
  using progress = showProgress(process.stderr, () => `${formatCount(counts.verified)} verified`);
  let page: ListDeliveriesResponse | undefined;
  do {
    const pageToken: string = page?.nextPageToken ?? "";
    page = await client.deliveries.listDeliveries({ parent, ...period, pageSize: 200, pageToken });
    // Each page asks again, because effects can expire during a run.
    let keptSince: Promise<number> | undefined;
    const findKeptSince = () => (keptSince ??= findEffectsKeptSince(client, options.expect));
    for (const evidence of await gatherEvidence(client, page.deliveries, options)) {
      const verdict = await judge(evidence, circumstances, findKeptSince);
      counts[verdict.outcome]++;
      if (!("reason" in verdict)) continue;
      progress.clear();
      await output.write(describeDelivery(evidence, verdict, options));
    }
  } while (page.nextPageToken !== "");
  const { subscription: current } = await client.subscriptions.getSubscription({ name: parent });

  const total = counts.verified + counts.missing + counts.duplicated + counts.unknown + counts.undelivered;
  const nothing = total === 0 ? [`There was nothing to check. ${INCLUDE_RECENT}`] : [];
  // The advice must work both with the given --until and without it.
  const earlierUntil = toMicros(period.until) < toMicros(defaultUntil) ? period.until : defaultUntil;
  const gap = findGap(period.since, earlierUntil, current!, page);
  const warnings = [...(gap === undefined ? [] : [gap]), ...nothing, ...unstored, ...losses];
  const [since, until] = [formatTimestamp(period.since), formatTimestamp(period.until)];
  const others = Object.entries(counts).filter(([outcome, count]) => outcome !== "verified" && count > 0);
  const text = toText([
    `${formatCount(counts.verified)} of ${plural(total, "delivery", "deliveries")} from ${since} to ${until} led to ${options.exactlyOne ? "exactly one event with " : ""}${options.expect}.`,
    ...others.map(([outcome, count]) => `  ${formatCount(count)} ${outcome}`),
    ...warnings,
  ]);
  progress.clear();
  await output.write(options.json ? jsonLine({ summary: { since, until, ...counts, warnings } }) : text);
  if (counts.verified === 0)
    for (const filter of filtersOf(options)) await warnOfUnknownTypes(options, filter);
  if (counts.missing + counts.duplicated > 0) return 1;
  return counts.verified === total && warnings.length === 0 ? 0 : 4;
}

function filtersOf({ expect, filter }: Expectation): readonly string[] {
  return filter === undefined ? [expect] : [expect, filter];
}

/** Throws if a filter is invalid, or if the token cannot see every event. */
async function checkRequest(client: WeirClient, options: Options): Promise<void> {
  if (isTenant(options))
    throw new UsageError(
      "A tenant's or viewer's token cannot see every event. Use an API key with --tenant.",
    );
  // A search silently leaves out what a scope such as events.read:TYPE hides, whereas this call refuses such a token.
  await client.eventTypes.listEventTypes({ pageSize: 1 });
  for (const filter of filtersOf(options))
    await client.search.searchEvents({ filter, pageSize: 1, summaries: [Summary.NONE], allowPartial: true });
}

async function findDefaultUntil(client: WeirClient, name: string): Promise<Timestamp> {
  const { delay } = (await client.subscriptions.getSubscription({ name })).subscription!;
  return timestampFromMs(Date.now() - SETTLE_MS - (delay ? durationMs(delay) : 0));
}

function choosePeriod(options: Options, defaultUntil: Timestamp): Period {
  const { until = defaultUntil } = options;
  const { since = timestampFromMs(toDate(until).getTime() - DAY_MS) } = options;
  if (toDate(until).getTime() > Date.now()) throw new UsageError("--until cannot be in the future.");
  if (toMicros(since) >= toMicros(until))
    throw new UsageError(
      `--since must be before --until, which is ${formatTimestamp(until)}. ${INCLUDE_RECENT}`,
    );
  return { since, until };
}

async function readCircumstances(
  client: WeirClient,
  period: Period,
  { expect, filter = "", exactlyOne }: Options,
  losses: readonly string[],
): Promise<Circumstances> {
  const since = formatTimestamp(period.since);
  const settledMs = Math.max(toDate(period.until).getTime(), Date.now() - SETTLE_MS);
  const unstored = await findUnstored(client, since, settledMs);
  // This search can be slow, and a run that finds every effect does not need it.
  let erased: Promise<ErasedEffect | undefined> | undefined;
  return {
    filter,
    exactlyOne: exactlyOne === true,
    settledMs,
    async findDoubt({ createTime }) {
      if (losses.length > 0) return "Weir may have lost its effect.";
      if (unstored !== undefined) return unstored;
      const effect = await (erased ??= findErased(client, since, expect));
      if (effect === undefined || effect.existedMs < timestampMs(createTime!)) return undefined;
      return `Its effect may be ${effect.name}, which was erased.`;
    },
  };
}

function describeDelivery(
  { delivery: { name, event, eventTime }, source, id }: Evidence,
  { outcome, reason }: Extract<Verdict, { reason: string }>,
  { json }: Options,
): string {
  return json
    ? jsonLine({ outcome, delivery: name, event, source, id, time: formatTimestamp(eventTime!), reason })
    : toText([`${outcome.padEnd("undelivered".length)}  ${name}  ${event}  ${reason}`]);
}
