import { ArrowDown, ArrowUp } from "lucide-react";
import { type MouseEvent, type ReactNode, useRef } from "react";
import { Link, useLocation } from "wouter";

import { useKeys } from "../lib/keys.ts";
import { useUrlState } from "../lib/url-state.ts";

/** One column of a Table. */
export interface Column<Row> {
  readonly header: string;
  readonly cell: (row: Row) => ReactNode;
  /** In pixels. Columns without a width share the remaining space. */
  readonly width?: number;
  /** Wraps its text instead of cutting it off. */
  readonly wraps?: boolean;
  /** Use "right" for numbers and actions. */
  readonly align?: "right";
  /** Shows the header only to screen readers. */
  readonly hideHeader?: boolean;
  /** Shown instead of the header's text. A column with a control never holds the row's link. */
  readonly control?: ReactNode;
  /** Lets a click on the header sort the rows: text from A to Z, and numbers from the largest. A second click reverses that. */
  readonly sortBy?: (row: Row) => string | number;
}

interface TableProps<Row> {
  readonly label: string;
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  readonly rowKey: (row: Row) => string;
  /** Makes each row a link, which wraps the first cell. The keys j and k then move between rows. */
  readonly rowHref?: (row: Row) => string;
  /** Shown instead of a table without rows. */
  readonly empty?: ReactNode;
}

const MIN_COLUMN_WIDTH = 120;

/** A table whose first column wraps, and whose other cells have one line by default. On a phone, each row is a card that shows all its text. */
export function Table<Row>({ label, columns, rows, rowKey, rowHref, empty }: TableProps<Row>) {
  const [, navigate] = useLocation();
  const [sort, setSort] = useUrlState("sort");
  const body = useRef<HTMLTableSectionElement>(null);
  const move = (step: number): void => {
    // Only one table gets the key, so it moves through the rows of all tables on the page.
    const links = [...(body.current?.closest("main")?.querySelectorAll<HTMLElement>(".row-link") ?? [])];
    links[Math.max(0, links.indexOf(document.activeElement as HTMLElement) + step)]?.focus();
  };
  useKeys(rowHref ? { j: () => move(1), k: () => move(-1) } : {});
  if (rows.length === 0 && empty !== undefined) return empty;

  const open = ({ target, currentTarget }: MouseEvent, row: Row): void => {
    // Clicks in a cell's dialog or menu bubble here through its portal.
    if (!(target instanceof Element) || !currentTarget.contains(target)) return;
    if (rowHref && !target.closest("a, button, input, label") && getSelection()?.isCollapsed)
      navigate(rowHref(row));
  };
  const sorted = columns.find(({ header }) => header === sort.replace(/^-/, ""));
  const isDescending = sort.startsWith("-");
  const heading = ({ header, hideHeader, sortBy }: Column<Row>): ReactNode => {
    if (sortBy === undefined) return <span className={hideHeader ? "visually-hidden" : ""}>{header}</span>;
    const isSorted = header === sorted?.header;
    const descends = isSorted ? !isDescending : rows.some((row) => typeof sortBy(row) === "number");
    return (
      <button type="button" className="table-sort" onClick={() => setSort(descends ? `-${header}` : header)}>
        {header}
        {isSorted && (isDescending ? <ArrowDown /> : <ArrowUp />)}
      </button>
    );
  };
  const linkColumn = columns.findIndex(({ control }) => control === undefined);
  const minWidth = columns.reduce((sum, { width = MIN_COLUMN_WIDTH }) => sum + width, 0);
  return (
    <div className="table-scroll" tabIndex={0} role="group" aria-label={label}>
      <table className="table" aria-label={label} style={{ minWidth }}>
        <thead>
          <tr>
            {columns.map((column) => (
              <th
                key={column.header}
                scope="col"
                style={{ width: column.width }}
                data-align={column.align}
                aria-sort={column === sorted ? (isDescending ? "descending" : "ascending") : undefined}
              >
                {column.control ?? heading(column)}
              </th>
            ))}
          </tr>
        </thead>
        <tbody ref={body}>
          {inOrder(rows, sorted?.sortBy, isDescending).map((row) => (
            <tr key={rowKey(row)} data-link={rowHref && true} onClick={(event) => open(event, row)}>
              {columns.map(({ header, cell, align, wraps }, index) => (
                <td
                  key={header}
                  data-align={align}
                  data-wraps={wraps}
                  data-main={index === linkColumn || undefined}
                  data-label={hasLabel(columns[index]!, index - linkColumn) ? header : undefined}
                >
                  {index === linkColumn && rowHref ? (
                    <Link className="row-link" href={rowHref(row)}>
                      {cell(row)}
                    </Link>
                  ) : (
                    cell(row)
                  )}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

/** Whether a card names a cell. Its heading needs no name, unless the column is so narrow that it holds only a number. */
function hasLabel<Row>({ hideHeader, width = Infinity }: Column<Row>, afterHeading: number): boolean {
  return !hideHeader && (afterHeading > 0 || (afterHeading === 0 && width < 100));
}

function inOrder<Row>(
  rows: readonly Row[],
  by: Column<Row>["sortBy"],
  isDescending: boolean,
): readonly Row[] {
  if (by === undefined) return rows;
  return rows.toSorted((a, b) => (Number(by(a) > by(b)) - Number(by(a) < by(b))) * (isDescending ? -1 : 1));
}
