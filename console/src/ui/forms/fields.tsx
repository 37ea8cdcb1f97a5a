import { type ComponentProps, type ReactNode, useId } from "react";

import { Message } from "../message.tsx";

interface FieldProps {
  readonly label: ReactNode;
  readonly hint?: ReactNode;
  readonly error?: string | undefined;
  /** Shows the label only to screen readers, for toolbars. */
  readonly hideLabel?: boolean;
}

type ControlProps<Tag extends "input" | "textarea" | "select"> = FieldProps &
  Omit<ComponentProps<Tag>, "value" | "onChange"> & {
    readonly value: string;
    readonly onChange: (value: string) => void;
    readonly mono?: boolean;
  };

/** Labels a control, and passes the remaining props on to it. */
function useField<Props extends FieldProps & { readonly mono?: boolean }>(props: Props) {
  const { label, hint, error, hideLabel = false, mono = false, ...rest } = props;
  const id = useId();
  const note = error ?? hint;
  const control = {
    id,
    className: mono ? "input mono" : "input",
    autoComplete: "off",
    spellCheck: false,
    "aria-invalid": error !== undefined,
    "aria-describedby": note === undefined ? undefined : `${id}-note`,
    ...rest,
  };
  const wrap = (element: ReactNode) => (
    <div className="field">
      <label htmlFor={id} className={hideLabel ? "visually-hidden" : ""}>
        {label}
      </label>
      {element}
      {note !== undefined && (
        <p id={`${id}-note`} className={error === undefined ? "muted" : "text-danger"}>
          {error === undefined ? hint : <Message text={error} />}
        </p>
      )}
    </div>
  );
  return { control, wrap };
}

/** A labelled input. */
export function TextField({ onChange, ...props }: ControlProps<"input">) {
  const { control, wrap } = useField(props);
  return wrap(<input {...control} onChange={(event) => onChange(event.target.value)} />);
}

/** A labelled multi-line input. */
export function TextArea({ onChange, ...props }: ControlProps<"textarea">) {
  const { control, wrap } = useField(props);
  return wrap(<textarea {...control} onChange={(event) => onChange(event.target.value)} />);
}

/** One choice of a Select or Segmented control. */
interface Option<Value extends string = string> {
  readonly value: Value;
  readonly label: string;
}

/** A labelled drop-down list. */
export function Select({
  onChange,
  options,
  ...props
}: ControlProps<"select"> & { readonly options: readonly Option[] }) {
  const { control, wrap } = useField(props);
  return wrap(
    <select {...control} onChange={(event) => onChange(event.target.value)}>
      {options.map(({ value, label }) => (
        <option key={value} value={value}>
          {label}
        </option>
      ))}
    </select>,
  );
}

interface CheckboxProps {
  readonly label: ReactNode;
  readonly checked: boolean;
  readonly onChange: (checked: boolean) => void;
  readonly hideLabel?: boolean;
  /** Shows that some of what it stands for is checked. */
  readonly mixed?: boolean;
  /** The id of an element that explains it. */
  readonly describedBy?: string;
}

/** A labelled checkbox. */
export function Checkbox({
  label,
  checked,
  onChange,
  hideLabel = false,
  mixed = false,
  describedBy,
}: CheckboxProps) {
  return (
    <label className="checkbox">
      <input
        type="checkbox"
        aria-describedby={describedBy}
        ref={(input) => void (input && (input.indeterminate = mixed))}
        checked={checked}
        onChange={(event) => onChange(event.target.checked)}
      />
      <span className={hideLabel ? "visually-hidden" : "truncate"}>{label}</span>
    </label>
  );
}

interface SegmentedProps<Value extends string> {
  readonly label: string;
  readonly options: readonly Option<Value>[];
  readonly value: string;
  readonly onChange: (value: Value) => void;
}

/** A row of buttons of which one is selected, for views and short choices. */
export function Segmented<Value extends string>({ label, options, value, onChange }: SegmentedProps<Value>) {
  return (
    <div className="segmented" role="group" aria-label={label}>
      {options.map((option) => (
        <button
          key={option.value}
          type="button"
          aria-pressed={option.value === value}
          onClick={() => onChange(option.value)}
        >
          {option.label}
        </button>
      ))}
    </div>
  );
}
