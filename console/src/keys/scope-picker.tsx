import { useId } from "react";

import { type NarrowScope, type Scope } from "#core/scope-claims.ts";
import { explainScope, SCOPE_PRESETS } from "#frontend/scopes.ts";
import { Badge } from "../ui/feedback.tsx";
import { Checkbox, Segmented } from "../ui/forms/fields.tsx";

interface ScopePickerProps {
  readonly offered: readonly (Scope | NarrowScope)[];
  /** In the order of `offered`. */
  readonly chosen: readonly string[];
  readonly onChange: (chosen: readonly string[]) => void;
}

/** A checkbox for each scope, with what it allows, and presets. A preset chooses those of its scopes that are offered. */
export function ScopePicker({ offered, chosen, onChange }: ScopePickerProps) {
  const labelId = useId();
  const presets = [...SCOPE_PRESETS]
    .map(([name, scopes]) => ({
      value: offered.filter((scope) => scopes.some((each) => each === scope)).join(" "),
      label: `${name.charAt(0).toUpperCase()}${name.slice(1)}`,
    }))
    .filter(({ value }) => value !== "");
  const toggle = (scope: string, isOn: boolean): void =>
    onChange(offered.filter((each) => (each === scope ? isOn : chosen.includes(each))));
  return (
    <div className="field" role="group" aria-labelledby={labelId}>
      <div className="row spread wrap">
        <label id={labelId} className="key-scopes-label">
          Scopes
        </label>
        {presets.length > 0 && (
          <Segmented
            label="Presets"
            options={presets}
            value={chosen.join(" ")}
            onChange={(value) => onChange(value.split(" "))}
          />
        )}
      </div>
      <ul className="key-scopes">
        {offered.map((scope) => {
          const { allows, isIrreversible } = explainScope(scope);
          return (
            <li key={scope}>
              <Checkbox
                label={scope}
                describedBy={`${labelId}-${scope}`}
                checked={chosen.includes(scope)}
                onChange={(isOn) => toggle(scope, isOn)}
              />
              <span id={`${labelId}-${scope}`} className="row spread muted">
                {allows} {isIrreversible && <Badge tone="warning">Irreversible</Badge>}
              </span>
            </li>
          );
        })}
      </ul>
    </div>
  );
}
