import { useVirtualizer } from "@tanstack/react-virtual";
import { ArrowDown, ArrowUp } from "lucide-react";
import {
  memo,
  type MouseEvent,
  type RefObject,
  useEffect,
  useMemo,
  useState,
  useSyncExternalStore,
} from "react";
import { Link, useLocation } from "wouter";

import { formatBytes } from "../lib/format.ts";
import { useKeys } from "../lib/keys.ts";
import { SeverityLabel } from "../ui/severity.tsx";
import { Time } from "../ui/time.tsx";
import { cellText, eventHref, type EventRow, isLoaded, type Row, timeOf } from "./rows.ts";

const TIME_WIDTH = 200;

const PHONE = matchMedia("(width < 800px)");

/** On a phone, the time and the severity share a line, and each other column has its own. */
const PHONE_LINE_HEIGHT = 20;

function watchPhone(onChange: () => void): () => void {
  PHONE.addEventListener("change", onChange);
  return () => PHONE.removeEventListener("change", onChange);
}

const FIXED_WIDTHS = new Map([
  ["severity", 84],
  ["partition", 80],
  ["offset", 100],
  ["receive_time", 190],
]);

/** Relative widths of the other columns, where they are not 1. */
const SHARES = new Map([
  ["type", 2],
  ["source", 1.3],
  ["payload", 1.7],
]);

/** The heading of a column. Payload paths and extensions are shown as they are written. */
export function columnLabel(column: string): string {
  if (/[.[]/.test(column)) return column;
  return column === "id" ? "ID" : column.charAt(0).toUpperCase() + column.slice(1).replace("_", " ");
}

interface EventTableProps {
  readonly rows: readonly Row[];
  readonly columns: readonly string[];
  readonly scroller: RefObject<HTMLDivElement | null>;
  /** The key of the selected row. */
  readonly selected: string | undefined;
  readonly onSelect: (key: string | undefined) => void;
  readonly order?: { readonly isOldestFirst: boolean; readonly toggle: () => void };
  readonly onNearEnd?: (() => void) | undefined;
  readonly onScroll?: (isAtTop: boolean) => void;
}

/** A table that renders only the visible rows. The keys j and k select a row, and Enter opens it. */
export function EventTable({
  rows,
  columns: chosen,
  scroller,
  selected,
  onSelect,
  order,
  onNearEnd,
  onScroll,
}: EventTableProps) {
  const [, navigate] = useLocation();
  const [usualHeight] = useState(() =>
    parseInt(getComputedStyle(document.body).getPropertyValue("--event-row")),
  );
  const isPhone = useSyncExternalStore(watchPhone, () => PHONE.matches);
  const columns = useMemo(() => chosen.filter((each) => !isPhone || each !== "payload"), [chosen, isPhone]);
  const lines = 1 + columns.filter((each) => each !== "severity").length;
  const rowHeight = isPhone ? (lines + 0.5) * PHONE_LINE_HEIGHT : usualHeight;
  const selectedIndex = selected === undefined ? -1 : rows.findIndex(({ key }) => key === selected);
  const virtualizer = useVirtualizer({
    count: rows.length,
    getScrollElement: () => scroller.current,
    estimateSize: () => rowHeight,
    // The sticky header is as high as a row of one line.
    scrollMargin: usualHeight,
    scrollPaddingStart: usualHeight,
    initialOffset: () => Math.max(0, selectedIndex * rowHeight - 8 * usualHeight),
    overscan: 6,
    useFlushSync: false,
  });
  useEffect(() => virtualizer.measure(), [virtualizer, rowHeight]);
  const items = virtualizer.getVirtualItems();
  const isNearEnd = (items.at(-1)?.index ?? 0) >= rows.length - 20;
  useEffect(() => {
    if (isNearEnd) onNearEnd?.();
  }, [isNearEnd, onNearEnd]);

  const move = (step: number): void => {
    const index = Math.min(Math.max(selectedIndex + step, 0), rows.length - 1);
    onSelect(rows[index]?.key);
    virtualizer.scrollToIndex(index);
    // Enter would otherwise press the button that was last clicked.
    scroller.current?.focus();
  };
  const open = (row: Row | undefined): void => row?.event && navigate(eventHref(row.event));
  const onClick = ({ target }: MouseEvent, row: Row): void => {
    onSelect(row.key);
    if (!(target as Element).closest("a") && getSelection()?.isCollapsed) open(row);
  };
  useKeys({
    j: () => move(1),
    k: () => move(-1),
    Enter: () => open(rows[selectedIndex]),
    Escape: () => onSelect(undefined),
  });

  const tracks = columns.map((column) => {
    const width = FIXED_WIDTHS.get(column);
    return width === undefined ? `minmax(0, ${SHARES.get(column) ?? 1}fr)` : `${width}px`;
  });
  const minWidth = columns.reduce((sum, column) => sum + (FIXED_WIDTHS.get(column) ?? 130), TIME_WIDTH);
  const style = isPhone ? { "--phone-row": `${rowHeight}px` } : { minWidth, "--tracks": tracks.join(" ") };
  return (
    <div
      ref={scroller}
      className="event-table"
      role="table"
      aria-label="Events"
      aria-rowcount={rows.length + 1}
      tabIndex={0}
      onScroll={({ currentTarget }) => onScroll?.(currentTarget.scrollTop < 1)}
    >
      <div role="row" aria-rowindex={1} className="event-row event-head" style={style}>
        <div role="columnheader" aria-sort={order?.isOldestFirst ? "ascending" : "descending"}>
          {order ? (
            <button type="button" className="row" onClick={order.toggle}>
              Time {order.isOldestFirst ? <ArrowUp /> : <ArrowDown />}
            </button>
          ) : (
            "Time"
          )}
        </div>
        {columns.map((column) => (
          <div role="columnheader" key={column}>
            {columnLabel(column)}
          </div>
        ))}
      </div>
      <div
        role="rowgroup"
        style={{
          ...style,
          height: rows.length * rowHeight,
          paddingTop: (items[0]?.index ?? 0) * rowHeight,
        }}
      >
        {items.map(({ index }) => {
          const row = rows[index] as Row;
          return (
            <div
              key={row.key}
              role="row"
              aria-rowindex={index + 2}
              aria-current={index === selectedIndex || undefined}
              className={row.event ? "event-row" : "event-row event-note"}
              onClick={(click) => onClick(click, row)}
            >
              {row.event ? (
                <Cells row={row} columns={columns} />
              ) : (
                <>
                  <div role="cell" className="mono">
                    <Time value={row.timeMs} precise />
                  </div>
                  <div role="cell">{row.note}</div>
                </>
              )}
            </div>
          );
        })}
      </div>
    </div>
  );
}

const Cells = memo(function Cells({
  row,
  columns,
}: {
  readonly row: EventRow;
  readonly columns: readonly string[];
}) {
  return (
    <>
      <div role="cell">
        <Link href={eventHref(row.event)} className="muted mono">
          <Time value={timeOf(row.event)} precise />
        </Link>
      </div>
      {columns.map((column) => {
        const text = cellText(row, column);
        return (
          <div role="cell" key={column} data-column={column} data-label={columnLabel(column)} title={text}>
            {column === "severity" && <SeverityLabel severity={row.event.severity} />}
            {column === "receive_time" && <Time value={row.event.receiveTime} precise />}
            {column === "payload" && text}
            {!["severity", "receive_time", "payload"].includes(column) && (
              <span className="name">
                <bdi>{text}</bdi>
              </span>
            )}
            {!isLoaded(row, column) && <span className="muted">Not loaded</span>}
            {column === "payload" && row.event.eraseTime && <span className="muted">Erased</span>}
            {column === "payload" &&
              text === "" &&
              row.event.dataSize > 0n &&
              `${formatBytes(row.event.dataSize)}, binary`}
          </div>
        );
      })}
    </>
  );
});
