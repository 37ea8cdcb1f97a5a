import "./admin.css";

import { type Timestamp, timestampFromMs } from "@bufbuild/protobuf/wkt";
import { type ComponentProps, type ReactNode, useId } from "react";

import { formatTime } from "../lib/format.ts";
import { zone } from "../lib/preferences.ts";
import { useStore } from "../lib/store.ts";
import { Button } from "../ui/button.tsx";
import { Dialog } from "../ui/dialog.tsx";
import { TextField } from "../ui/forms/fields.tsx";
import { Table } from "../ui/table.tsx";

interface OptionsDialogProps {
  readonly title: string;
  readonly description: string;
  /** What must be corrected before a plan can be requested. */
  readonly problem: string | undefined;
  readonly onReview: () => void;
  readonly onClose: () => void;
  readonly children: ReactNode;
}

/** The first step of an irreversible action: its options. A ConfirmDialog with the plan follows. */
export function OptionsDialog({ problem, onReview, children, ...dialog }: OptionsDialogProps) {
  return (
    <Dialog
      {...dialog}
      onSubmit={() => problem === undefined && onReview()}
      footer={
        <>
          <Button onClick={dialog.onClose}>Cancel</Button>
          <Button type="submit" variant="primary" disabledReason={problem}>
            Review plan
          </Button>
        </>
      }
    >
      {children}
    </Dialog>
  );
}

/** A table inside a dialog. */
export function PlanTable<Row>(props: ComponentProps<typeof Table<Row>>) {
  return (
    <div className="admin-plan">
      <Table {...props} />
    </div>
  );
}

interface ChoicesProps<Value extends string> {
  readonly label: string;
  readonly options: readonly { readonly value: Value; readonly label: string; readonly hint: string }[];
  readonly value: Value;
  readonly onChange: (value: Value) => void;
}

/** Radio buttons that explain their consequences. */
export function Choices<Value extends string>({ label, options, value, onChange }: ChoicesProps<Value>) {
  const group = useId();
  return (
    <div className="admin-choices" role="radiogroup" aria-label={label}>
      {options.map((option) => (
        <label key={option.value}>
          <input
            type="radio"
            name={group}
            checked={option.value === value}
            onChange={() => onChange(option.value)}
          />
          <span>
            <strong>{option.label}</strong>
            <small className="muted">{option.hint}</small>
          </span>
        </label>
      ))}
    </div>
  );
}

/** An input for a date and time in the chosen zone. */
export function TimeField({
  label,
  ...field
}: Omit<ComponentProps<typeof TextField>, "label"> & { readonly label: string }) {
  const name = useStore(zone) === "utc" ? "UTC" : "local time";
  return <TextField {...field} type="datetime-local" step={1} label={`${label} (${name})`} />;
}

/** The value of a TimeField for a time in milliseconds. */
export function toTimeInput(ms: number): string {
  return formatTime(ms, zone.get()).replace(" ", "T");
}

/** The time in a TimeField, or undefined if it is empty. */
export function fromTimeInput(text: string): Timestamp | undefined {
  const ms = Date.parse(zone.get() === "utc" ? `${text}Z` : text);
  return Number.isNaN(ms) ? undefined : timestampFromMs(ms);
}
