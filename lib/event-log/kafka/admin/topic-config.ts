import { type Topic, type TopicLayout } from "../../topics.ts";

/** The name of the config that says how many replicas must have a record before it is acknowledged. */
export const MIN_IN_SYNC = "min.insync.replicas";

/** A config of an existing topic that is not what Weir would have set. */
export interface Deviation {
  readonly config: string;
  readonly actual: string;
  readonly wanted: string;
  /** "fatal": Weir does not start. "risk": it runs, but could lose events or stall. "note": it works. */
  readonly severity: "fatal" | "risk" | "note";
  /** What the actual value means for Weir, as a clause without a full stop. */
  readonly effect: string;
  /** Whether Weir may set the wanted value. It may not if that could delete records without the operator asking. */
  readonly isCorrectable: boolean;
}

type Verdict = Pick<Deviation, "severity" | "effect" | "isCorrectable">;

const UNLIMITED = "-1";

/** The configs without which a topic is not created. */
export function essentialConfig(topic: TopicLayout): Readonly<Record<string, string>> {
  return {
    "cleanup.policy": topic.cleanup,
    "retention.ms": String(topic.retentionMs),
    "max.message.bytes": String(topic.maxMessageBytes),
  };
}

/** The essential configs, and those that keep acknowledged records safe. */
export function durableConfig(topic: TopicLayout, minInSync: number): Readonly<Record<string, string>> {
  return {
    ...essentialConfig(topic),
    [MIN_IN_SYNC]: String(minInSync),
    "unclean.leader.election.enable": "false",
  };
}

/** The min.insync.replicas that Weir sets for a replication factor. */
export function defaultMinInSync(replication: number): number {
  return replication >= 3 ? 2 : 1;
}

/** All configs of a new topic. */
export function fullConfig(topic: TopicLayout, minInSync: number): Readonly<Record<string, string>> {
  return {
    ...durableConfig(topic, minInSync),
    "message.timestamp.type": "CreateTime",
    "compression.type": "uncompressed",
  };
}

/** Compares a topic's configs with its definition. Configs that the brokers did not report are skipped. */
export function findDeviations(
  topic: Topic,
  minInSync: number,
  configs: ReadonlyMap<string, string>,
): readonly Deviation[] {
  const expected = { ...fullConfig(topic, minInSync), "retention.bytes": UNLIMITED };
  return Object.entries(expected).flatMap(([config, wanted]) => {
    const actual = configs.get(config);
    if (actual === undefined || actual === wanted) return [];
    const verdict = judge(topic, config, actual);
    return verdict === undefined ? [] : [{ config, actual, wanted, ...verdict }];
  });
}

/** Describes a deviation in one clause. */
export function describeDeviation(topic: string, { config, actual, wanted, effect }: Deviation): string {
  return `${topic} has ${config}=${actual} instead of ${wanted}, so ${effect}`;
}

/** How long a topic with these configs keeps records, in milliseconds. Undefined if the brokers did not report it. */
export function retentionOf(configs: ReadonlyMap<string, string>): number | undefined {
  const retention = configs.get("retention.ms");
  if (retention === undefined) return undefined;
  const deletes = configs.get("cleanup.policy")?.includes("delete") ?? true;
  return retention === UNLIMITED || !deletes ? Infinity : Number(retention);
}

/** Returns undefined if the actual value is as good as the wanted one. */
function judge(topic: Topic, config: string, actual: string): Verdict | undefined {
  switch (config) {
    case "cleanup.policy":
      return judgeCleanup(topic, actual);
    case "retention.ms":
      if (actual !== UNLIMITED && Number(actual) < topic.retentionMs)
        return correct("risk", "records expire sooner than Weir assumes");
      return topic.isRetentionExplicit
        ? correct("note", "records are kept longer than configured")
        : undefined;
    case "retention.bytes":
      return report("risk", "a partition that reaches this size loses its oldest records early");
    case "max.message.bytes":
      return judgeSize(topic, Number(actual));
    case "message.timestamp.type":
      // With CreateTime, another producer's old timestamps would make its records expire early.
      return report("note", "records carry the time of the append, not the time at which they were accepted");
    case "compression.type":
      return correct(
        "note",
        "another producer's compressed record can take far more memory than its size in the log, or be too large to be dead-lettered",
      );
    case MIN_IN_SYNC:
      return correct("risk", "an acknowledged record may exist on only one broker");
    case "unclean.leader.election.enable":
      return correct("risk", "a replica that lacks acknowledged records can become the leader");
    default:
      return undefined;
  }
}

/** Never correctable: adding either policy starts to delete records. */
function judgeCleanup({ cleanup }: TopicLayout, actual: string): Verdict | undefined {
  const [compacts, deletes] = [actual.includes("compact"), actual.includes("delete")];
  if (compacts && !cleanup.includes("compact"))
    return report(
      "fatal",
      "compaction would delete events that share a key, possibly before they are stored",
    );
  if (!deletes) return report("note", "records never expire");
  if (!compacts && cleanup.includes("compact"))
    return report("note", "superseded records stay until they expire");
  return undefined;
}

function judgeSize({ holds, maxMessageBytes }: Topic, actual: number): Verdict | undefined {
  const holdsDeadLetters = holds === "dead letters";
  if (actual < maxMessageBytes) {
    return holdsDeadLetters
      ? correct("risk", "a large record that cannot be dead-lettered would block its partition")
      : correct("note", "the brokers reject the largest events");
  }
  return holdsDeadLetters
    ? undefined
    : correct(
        "note",
        "another producer can write a record that is too large to be dead-lettered and blocks its partition",
      );
}

function correct(severity: Verdict["severity"], effect: string): Verdict {
  return { severity, effect, isCorrectable: true };
}

function report(severity: Verdict["severity"], effect: string): Verdict {
  return { severity, effect, isCorrectable: false };
}
