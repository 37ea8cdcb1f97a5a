import { type Pull } from "#gen/weir/v1/subscription_pb.ts";
import { describeLimits } from "#frontend/deliveries/limits.ts";
import { Checkbox, TextField } from "../../ui/forms/fields.tsx";
import type { FieldsProps } from "./draft.ts";
import { formatExact } from "./values.ts";
import type { DestinationKind } from "./destination-kind.ts";

export const PULL: DestinationKind<Pull> = {
  label: "Pull",
  receiver: "consumer",
  isPush: false,
  hasSigningKey: false,
  addressInPortal: () => "Pulled by your own client",
  missingCredentials: () => [],
  details: ({ lease, coalesce, fairBy, ...limits }) => [
    ["Lease", formatExact(lease)],
    ["Coalescing", coalesce ? "Only the latest event of each source and subject" : "Off"],
    ["Fair by", fairBy],
    ["Limits", describeLimits(limits)],
  ],
  read: (
    { lease, coalesce, maxPerSecond, maxInFlight, fairBy, maxInFlightPerGroup },
    { duration, integer },
  ) => ({
    case: "pull",
    value: {
      coalesce,
      maxPerSecond: integer("pull.max_per_second", maxPerSecond),
      maxInFlight: integer("pull.max_in_flight", maxInFlight),
      fairBy: fairBy.trim(),
      maxInFlightPerGroup: integer("pull.max_in_flight_per_group", maxInFlightPerGroup),
      ...(lease !== "" && { lease: duration("pull.lease", lease) }),
    },
  }),
  Fields: PullFields,
};

function PullFields(props: FieldsProps) {
  const { draft, isNew, isForTenant, change, errorAt } = props;
  return (
    <>
      <TextField
        label="Lease"
        placeholder="30s"
        hint="The visibility timeout: how long a pull consumer may hold a delivery before the attempt counts as failed."
        value={draft.lease}
        onChange={(lease) => change({ lease })}
        error={errorAt("pull.lease")}
      />
      {!isForTenant && <SharingFields {...props} />}
      {isNew && (
        <Checkbox
          label="Deliver only the latest waiting event of each source and subject"
          checked={draft.coalesce}
          onChange={(coalesce) => change({ coalesce })}
        />
      )}
    </>
  );
}

function SharingFields({ draft, change, errorAt }: FieldsProps) {
  return (
    <>
      <div className="field-row">
        <TextField
          label="Deliveries per second"
          placeholder="Unlimited"
          hint="For all consumers together."
          value={draft.maxPerSecond}
          onChange={(maxPerSecond) => change({ maxPerSecond })}
          error={errorAt("pull.max_per_second")}
        />
        <TextField
          label="Deliveries in flight"
          placeholder="Unlimited"
          hint="How many deliveries all pull consumers may hold at once."
          value={draft.maxInFlight}
          onChange={(maxInFlight) => change({ maxInFlight })}
          error={errorAt("pull.max_in_flight")}
        />
      </div>
      <div className="field-row">
        <TextField
          label="Fair by"
          placeholder="No fair queuing"
          hint="The field for fair queuing, such as ext.tenant. Each value is a fairness group, and the groups are served in rotation."
          value={draft.fairBy}
          onChange={(fairBy) => change({ fairBy })}
          error={errorAt("pull.fair_by")}
        />
        <TextField
          label="In flight per group"
          placeholder="Unlimited"
          hint="Keeps one fairness group from occupying every handler."
          value={draft.maxInFlightPerGroup}
          onChange={(maxInFlightPerGroup) => change({ maxInFlightPerGroup })}
          error={errorAt("pull.max_in_flight_per_group")}
        />
      </div>
    </>
  );
}
