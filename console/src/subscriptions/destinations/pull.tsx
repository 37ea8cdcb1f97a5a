import { type Pull } from "#gen/weir/v1/subscription_pb.ts";
import { Checkbox, TextField } from "../../ui/fields.tsx";
import type { FieldsProps } from "./draft.ts";
import { formatExact } from "./values.ts";
import type { DestinationKind } from "./destination-kind.ts";

export const PULL: DestinationKind<Pull> = {
  label: "Pull",
  isPush: false,
  hasSigningKey: false,
  address: () => "Pull",
  addressInPortal: () => "Pulled by your own client",
  missingCredentials: () => [],
  details: ({ lease, coalesce }) => [
    ["Lease", formatExact(lease)],
    ["Coalescing", coalesce ? "Only the latest event of each source and subject" : "Off"],
  ],
  read: ({ lease, coalesce }, { duration }) => ({
    case: "pull",
    value: { coalesce, ...(lease !== "" && { lease: duration("pull.lease", lease) }) },
  }),
  Fields: PullFields,
};

function PullFields({ draft, isNew, change, errorAt }: FieldsProps) {
  return (
    <>
      <TextField
        label="Lease"
        placeholder="30s"
        hint="How long a client may hold a delivery before the attempt counts as failed."
        value={draft.lease}
        onChange={(lease) => change({ lease })}
        error={errorAt("pull.lease")}
      />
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
