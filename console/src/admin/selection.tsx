import { useState } from "react";

import { Checkbox } from "../ui/forms/fields.tsx";
import { type Column } from "../ui/table.tsx";
import { idOf } from "./values.tsx";

/** Checkboxes for a bulk action. Only rows that are on screen count as selected. */
export function useSelection<Row extends { readonly name: string }>(rows: readonly Row[]) {
  const [checked, setChecked] = useState<readonly string[]>([]);
  const all = rows.map(({ name }) => name);
  const names = all.filter((name) => checked.includes(name));
  const column: Column<Row> = {
    header: "Selected",
    width: 40,
    control: (
      <Checkbox
        hideLabel
        label="Select all on this page"
        checked={all.length > 0 && names.length === all.length}
        onChange={(isOn) => setChecked(isOn ? all : [])}
      />
    ),
    cell: ({ name }) =>
      all.includes(name) && (
        <Checkbox
          hideLabel
          label={`Select ${idOf(name)}`}
          checked={names.includes(name)}
          onChange={(isOn) => setChecked(isOn ? [...names, name] : names.filter((each) => each !== name))}
        />
      ),
  };
  return { names, column, clear: () => setChecked([]) };
}
