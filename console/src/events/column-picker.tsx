import { Columns3 } from "lucide-react";
import { useState } from "react";

import { setParams } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { Checkbox, TextField } from "../ui/forms/fields.tsx";
import { Popover } from "../ui/popover.tsx";
import { isCustomColumn } from "./rows.ts";
import { columnLabel } from "./table.tsx";
import { DEFAULT_COLUMNS } from "./view.ts";

const STANDARD_COLUMNS = [...DEFAULT_COLUMNS, "id", "tags", "receive_time", "partition", "offset"];

/** Chooses the table's columns. */
export function ColumnPicker({ columns }: { readonly columns: readonly string[] }) {
  const [custom, setCustom] = useState("");
  const [error, setError] = useState<string>();
  const show = (column: string, isShown: boolean): void => {
    const next = isShown ? [...columns, column] : columns.filter((each) => each !== column);
    if (next.length > 0) setParams({ columns: next.join() }, { replace: true });
  };
  const addCustom = (): void => {
    const isValid = isCustomColumn(custom.trim());
    setError(isValid ? undefined : "Enter data.PATH or ext.NAME.");
    if (!isValid) return;
    show(custom.trim(), true);
    setCustom("");
  };
  const trigger = (
    <Button size="small" variant="ghost" icon={Columns3}>
      Columns
    </Button>
  );
  return (
    <Popover label="Columns" trigger={trigger}>
      {() => (
        <form
          className="stack column-picker"
          onSubmit={(event) => {
            event.preventDefault();
            addCustom();
          }}
        >
          {[...new Set([...STANDARD_COLUMNS, ...columns])].map((column) => (
            <Checkbox
              key={column}
              label={columnLabel(column)}
              checked={columns.includes(column)}
              onChange={(isShown) => show(column, isShown)}
            />
          ))}
          <TextField
            label="Add a column"
            placeholder="data.order.total"
            mono
            value={custom}
            onChange={setCustom}
            error={error}
          />
        </form>
      )}
    </Popover>
  );
}
