import { durationMs } from "@bufbuild/protobuf/wkt";

import { type Consumer, ConsumerState, DesiredState } from "#gen/weir/admin/v1/consumer_pb.ts";
import { labelOf } from "../admin/values.tsx";
import { formatDuration } from "../lib/format.ts";
import { Badge, type Tone } from "../ui/feedback.tsx";

const BEHIND_AFTER_MS = 60_000;

/** The colour of a group's or worker's state. */
export function toneOf(state: ConsumerState): Tone {
  if (state === ConsumerState.RUNNING) return "success";
  if (state === ConsumerState.STARTING) return "info";
  return state === ConsumerState.FAILED ? "danger" : "warning";
}

/** What a group is doing, in a word or two. */
export function statusOf({ desiredState, observedState }: Consumer): { label: string; tone: Tone } {
  if (desiredState === DesiredState.RESTARTING) return { label: "Restarting", tone: "info" };
  if (observedState !== ConsumerState.UNSPECIFIED)
    return { label: labelOf(ConsumerState, observedState), tone: toneOf(observedState) };
  if (desiredState === DesiredState.RUNNING) return { label: "No workers", tone: "danger" };
  return { label: labelOf(DesiredState, desiredState), tone: "warning" };
}

/** A group's status. */
export function StatusBadge({ consumer }: { readonly consumer: Consumer }) {
  const { label, tone } = statusOf(consumer);
  return <Badge tone={tone}>{label}</Badge>;
}

/** Whether a group's oldest unprocessed record has waited unusually long. */
export function isBehind({ oldestAge }: Consumer): boolean {
  return oldestAge !== undefined && durationMs(oldestAge) > BEHIND_AFTER_MS;
}

/** How long a group's oldest unprocessed record has waited. */
export function formatOldestAge({ oldestAge }: Consumer): string {
  if (oldestAge === undefined) return "Unknown";
  return durationMs(oldestAge) === 0 ? "None" : formatDuration(durationMs(oldestAge));
}
