import { type EventLog } from "#event-log/log.ts";
import { within } from "#event-log/waiting.ts";
import { weirCommand } from "#runtime/installation.ts";

import { type StatusFinding, type Report } from "./finding.ts";

// Of a topic's settings, only these two lose or refuse events for certain. `weir doctor` judges the others.

const actions = [{ purpose: "For the remedy", command: weirCommand("doctor") }];
const EFFECTS = {
  events: "Events that belong to the others are refused.",
  "dead letters": "A dead letter that belongs to the others blocks storing.",
};

/** Finds the topics that have fewer partitions than are configured, as when a broker has recreated a deleted topic. */
export async function checkPartitions({ admin, topics }: EventLog, timeoutMs: number): Promise<Report> {
  const counts = await Promise.all(topics.map(({ name }) => ask(admin.partitionCount(name), timeoutMs)));
  const findings = topics.flatMap(({ name, holds, partitions }, index): StatusFinding | [] => {
    const count = counts[index]!;
    if (count instanceof Error || count >= partitions) return [];
    return {
      code: "PARTITIONS_MISSING",
      status: "problem",
      resource: `topics/${name}`,
      title: "A topic lacks partitions",
      message: `${name} has ${count} of the ${partitions} partitions that are configured. ${EFFECTS[holds]}`,
      actions,
    };
  });
  return { findings, summaries: [], unchecked: counts.find((count) => count instanceof Error) };
}

/** Finds that the events topic is compacted. */
export async function checkCompaction(
  { admin, topics: [{ name }] }: EventLog,
  timeoutMs: number,
): Promise<StatusFinding[] | Report> {
  // A topic that is missing has no settings either, which must not look like a missing permission.
  const read = async (): Promise<boolean | undefined> =>
    (await admin.isCompacted(name)) ?? ((await admin.hasTopic(name)) ? undefined : false);
  const isCompacted = await ask(read(), timeoutMs);
  if (isCompacted instanceof Error) return { findings: [], summaries: [], unchecked: isCompacted };
  if (isCompacted === undefined) {
    const detail = `needs the Kafka permission DescribeConfigs on ${name}`;
    return { findings: [], summaries: [{ part: "compaction", detail, skipped: true }], isComplete: false };
  }
  if (!isCompacted) return [];
  return [
    {
      code: "TOPIC_COMPACTED",
      status: "problem",
      resource: `topics/${name}`,
      title: "The events topic is compacted",
      message: `Kafka deletes events that share a key, even if they are not stored yet, until ${name} has cleanup.policy=delete.`,
      actions,
    },
  ];
}

function ask<T>(request: Promise<T>, timeoutMs: number): Promise<T | Error> {
  return within(timeoutMs, "Describing a topic", request).catch((error: Error) => error);
}
