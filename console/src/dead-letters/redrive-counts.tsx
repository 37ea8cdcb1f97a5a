import { type Redrive, type RedriveCounts } from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { formatCount, humanize } from "../lib/format.ts";
import { Details } from "../ui/details.tsx";

const SKIPPED = [
  ["undecodable", "unreadable"],
  ["foreignTopic", "from another topic"],
  ["budgetExhausted", "already replayed three times"],
  ["tooLarge", "too large"],
  ["refused", "rejected by the event log"],
] as const;

/** How many dead letters a redrive skips, for any reason. */
export function skippedOf(counts: RedriveCounts | undefined): bigint {
  return SKIPPED.reduce((sum, [key]) => sum + (counts?.[key] ?? 0n), 0n);
}

/** Which dead letters a redrive covers. */
export function scopeOf({ reason, filter }: Pick<Redrive, "reason" | "filter">): string {
  const reasons = reason === "" ? "All dead letters except conflicts" : `Reason: ${humanize(reason)}`;
  return filter === "" ? reasons : `${reasons} · Filter: ${filter}`;
}

/** What a redrive has done or, for a dry run, would do. */
export function RedriveSummary({ redrive }: { readonly redrive: Redrive }) {
  const { counts, dryRun, maxPerSecond } = redrive;
  const skipped = SKIPPED.filter(([key]) => counts?.[key]).map(
    ([key, why]) => `${formatCount(counts?.[key] ?? 0)} ${why}`,
  );
  return (
    <Details
      items={[
        ["Covers", scopeOf(redrive)],
        [dryRun ? "To replay" : "Replayed", <strong>{formatCount(counts?.replayed ?? 0)}</strong>],
        [dryRun ? "To skip" : "Skipped", skipped.join(", ") || "0"],
        ["Rate limit", `${formatCount(maxPerSecond)} per second`],
      ]}
    />
  );
}
