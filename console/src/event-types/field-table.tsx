import { useMemo } from "react";

import { formatCount } from "../lib/format.ts";
import { type Column, Table } from "../ui/table.tsx";
import { fieldsOf, MAX_FIELDS, type SchemaField } from "./fields.ts";

const MAX_SHOWN_VALUES = 20;

const COLUMNS: readonly Column<SchemaField>[] = [
  {
    header: "Field",
    cell: ({ path, name, depth }) => (
      <span className="mono type-field" style={{ marginLeft: Math.min(depth, 8) * 14 }} title={path}>
        {name}
      </span>
    ),
  },
  {
    header: "Type",
    cell: ({ type, isRequired }) => (
      <>
        <span className="mono syntax-keyword">{type}</span>{" "}
        {!isRequired && <small className="muted">optional</small>}
      </>
    ),
  },
  {
    header: "Description",
    cell: ({ description, values }) => (
      <>
        {description}
        {values.length > 0 && (
          <div className="mono syntax-string">
            {values.slice(0, MAX_SHOWN_VALUES).join(" | ")}
            {values.length > MAX_SHOWN_VALUES && " | …"}
          </div>
        )}
      </>
    ),
  },
];

/** The members of a JSON Schema, with nested ones indented. */
export function FieldTable({ schema }: { readonly schema: string }) {
  const fields = useMemo(() => fieldsOf(schema), [schema]);
  return (
    <div className="type-fields">
      <Table
        label="Fields"
        columns={COLUMNS}
        rows={fields}
        rowKey={({ path }) => path}
        empty={<p className="type-note muted">This schema names no fields.</p>}
      />
      {fields.length === MAX_FIELDS && (
        <div className="panel-footer">Showing the first {formatCount(MAX_FIELDS)} fields.</div>
      )}
    </div>
  );
}
