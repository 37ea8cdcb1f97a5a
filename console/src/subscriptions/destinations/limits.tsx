import { type Webhook } from "#gen/weir/v1/subscription_pb.ts";
import { formatCount } from "../../lib/format.ts";
import { TextField } from "../../ui/forms/fields.tsx";
import type { Draft, FieldsProps } from "./draft.ts";
import { formatExact, type Parser } from "./values.ts";

/** The fields that every destination has if Weir sends to it. */
type Limits = Pick<Webhook, "timeout" | "maxInFlight" | "maxPerSecond">;

export function readLimits(
  { kind, timeout, maxInFlight, maxPerSecond }: Draft,
  { integer, duration }: Parser,
) {
  return {
    maxInFlight: integer(`${kind}.max_in_flight`, maxInFlight),
    maxPerSecond: integer(`${kind}.max_per_second`, maxPerSecond),
    ...(timeout !== "" && { timeout: duration(`${kind}.timeout`, timeout) }),
  };
}

export function limitDetails({ timeout, maxInFlight, maxPerSecond }: Limits) {
  const rate = maxPerSecond > 0 ? `, ${formatCount(maxPerSecond)} per second` : "";
  return [
    ["Timeout", formatExact(timeout)],
    ["Limits", `${formatCount(maxInFlight)} concurrent requests${rate}`],
  ] as const;
}

export function LimitFields(props: FieldsProps) {
  const { draft, change, errorAt } = props;
  return (
    <div className="field-row">
      <TextField
        label="Timeout"
        placeholder="15s"
        value={draft.timeout}
        onChange={(timeout) => change({ timeout })}
        error={errorAt(`${draft.kind}.timeout`)}
      />
      <TextField
        label="Concurrent requests"
        placeholder="50"
        value={draft.maxInFlight}
        onChange={(maxInFlight) => change({ maxInFlight })}
        error={errorAt(`${draft.kind}.max_in_flight`)}
      />
      <RateField {...props} />
    </div>
  );
}

export function RateField({ draft, change, errorAt }: FieldsProps) {
  return (
    <TextField
      label="Requests per second"
      placeholder="Unlimited"
      value={draft.maxPerSecond}
      onChange={(maxPerSecond) => change({ maxPerSecond })}
      error={errorAt(`${draft.kind}.max_per_second`)}
    />
  );
}
