import "../subscriptions.css";

import { Plus, X } from "lucide-react";

import { Button } from "../../ui/button.tsx";
import { TextField } from "../../ui/forms/fields.tsx";

interface Header {
  readonly name: string;
  readonly value: string;
}

interface Props {
  readonly label: string;
  /** What one row is called, such as "header". */
  readonly noun: string;
  readonly headers: readonly Header[];
  /** The placeholder of a header's value. */
  readonly placeholderOf: (name: string) => string;
  readonly onChange: (headers: Header[]) => void;
  readonly error: string | undefined;
}

/** A list of names and values that the user can add to and remove from. */
export function HeaderRows({ label, noun, headers, placeholderOf, onChange, error }: Props) {
  return (
    <>
      {headers.length > 0 && (
        <div className="field headers-label">
          <label>{label}</label>
        </div>
      )}
      {headers.map((header, index) => (
        <div key={index} className="row">
          <div className="field-row grow">
            <TextField
              hideLabel
              mono
              label={`Name of ${noun} ${index + 1}`}
              placeholder="Name"
              value={header.name}
              onChange={(name) => onChange(headers.with(index, { ...header, name }))}
            />
            <TextField
              hideLabel
              mono
              label={`Value of ${noun} ${index + 1}`}
              placeholder={placeholderOf(header.name)}
              value={header.value}
              onChange={(value) => onChange(headers.with(index, { ...header, value }))}
            />
          </div>
          <Button
            variant="ghost"
            icon={X}
            label={`Remove ${noun} ${index + 1}`}
            onClick={() => onChange(headers.toSpliced(index, 1))}
          />
        </div>
      ))}
      <div className="row">
        <Button size="small" icon={Plus} onClick={() => onChange([...headers, { name: "", value: "" }])}>
          Add {noun}
        </Button>
        {error !== undefined && <small className="text-danger">{error}</small>}
      </div>
    </>
  );
}

/** The rows that are not blank, as a map. A repeated name is a problem of the field at `path`. */
export function readHeaders(
  rows: readonly Header[],
  path: string,
  problems: Map<string, string>,
): Record<string, string> {
  const headers = rows
    .filter(({ name, value }) => name + value !== "")
    .map(({ name, value }) => [name.trim(), value] as const);
  if (new Map(headers).size < headers.length) problems.set(path, "Two headers have the same name. Keep one.");
  return Object.fromEntries(headers);
}
