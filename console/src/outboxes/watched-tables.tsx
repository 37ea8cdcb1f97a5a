import { type WatchedTable } from "#gen/weir/admin/v1/outbox_pb.ts";
import { Name, Text } from "../admin/values.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";

const COLUMNS: readonly Column<WatchedTable>[] = [
  { header: "Table", cell: ({ table }) => <Text>{table}</Text> },
  { header: "Source", cell: ({ source }) => <Name>{source}</Name> },
  { header: "Type prefix", cell: ({ typePrefix }) => <Name>{typePrefix}</Name> },
  { header: "Columns", cell: (watch) => <Text>{columnsOf(watch)}</Text> },
  { header: "Partition key", cell: ({ keyColumn }) => <Text>{keyColumn || "Primary key"}</Text> },
];

function columnsOf({ columns, exceptColumns, changesOnly }: WatchedTable): string {
  const all = exceptColumns.length > 0 ? `All except ${exceptColumns.join(", ")}` : "All";
  return `${columns.join(", ") || all}${changesOnly ? " (changes only)" : ""}`;
}

/** The tables whose changes an outbox records, below a notice for each that has a problem. */
export function WatchedTables({ tables }: { readonly tables: readonly WatchedTable[] }) {
  if (tables.length === 0) return null;
  return (
    <>
      {tables
        .filter(({ problem }) => problem !== "")
        .map(({ table, problem }) => (
          <Notice key={table} tone="warning">
            <strong>{table}:</strong> {problem}
          </Notice>
        ))}
      <Panel flush title="Watched tables">
        <Table label="Watched tables" columns={COLUMNS} rows={tables} rowKey={({ table }) => table} />
      </Panel>
    </>
  );
}
