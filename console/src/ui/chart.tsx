import "uplot/dist/uPlot.min.css";

import { useEffect, useEffectEvent, useRef, useState } from "react";
import uPlot from "uplot";

import { DAY_MS } from "#core/time-units.ts";

import { formatCompact, formatCount, formatDuration } from "../lib/format.ts";
import { isDark, zone } from "../lib/preferences.ts";
import { useStore } from "../lib/store.ts";
import { Swatch } from "./swatch.tsx";

/** One layer of a chart. */
export interface Series {
  readonly label: string;
  /** The name of a colour token, such as "--chart-error". */
  readonly color: string;
  /** One value per interval, or null if it has none. */
  readonly values: readonly (number | null)[];
}

/** Counts over equal time intervals. */
export interface ChartData {
  /** The start of each interval in milliseconds, ascending. */
  readonly times: readonly number[];
  readonly intervalMs: number;
  /** From the bottom of the stack to the top. */
  readonly series: readonly Series[];
  /** The values are milliseconds, and each layer includes those below it, so they are not added up. */
  readonly isDuration?: boolean;
  /** Draws a line for each series, of any numbers, instead of stacked counts. */
  readonly isLines?: boolean;
}

interface ChartProps {
  readonly label: string;
  readonly data: ChartData;
  readonly height?: number;
  /** The time zone of the labels, such as "Europe/Berlin". Default: the zone that the user has chosen. */
  readonly timeZone?: string;
  /** Called with whole intervals when the user drags across the chart or clicks a bar. */
  readonly onZoom?: (fromMs: number, toMs: number) => void;
}

/** A stacked bar chart over time. */
export function Chart({ label, data, height = 160, timeZone, onZoom }: ChartProps) {
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(undefined);
  const [hover, setHover] = useState<{
    readonly index: number;
    readonly x: number;
    readonly flip: boolean;
  }>();
  const [chosenZone, dark] = [useStore(zone), useStore(isDark)];
  const shownZone = timeZone ?? (chosenZone === "utc" ? "UTC" : undefined);
  const latest = useEffectEvent(() => ({ data, onZoom }));
  const colors = data.series.map(({ color }) => color).join();

  useEffect(() => {
    const element = container.current as HTMLElement;
    const options = plotOptions(element, () => latest().data, shownZone);
    const zoom = (chart: uPlot, left: number, right: number): void => {
      const { times, intervalMs } = latest().data;
      const [from, to] = [times[chart.posToIdx(left)], times[chart.posToIdx(right)]];
      if (from !== undefined && to !== undefined) latest().onZoom?.(from, to + intervalMs);
    };
    const hooks: uPlot.Hooks.Arrays = {
      setCursor: [
        ({ cursor: { idx, left = 0 }, over }) =>
          setHover(
            typeof idx === "number"
              ? { index: idx, x: left + over.offsetLeft, flip: left > over.clientWidth / 2 }
              : undefined,
          ),
      ],
      setSelect: [
        (chart) => {
          const { left, width } = chart.select;
          if (width > 0) zoom(chart, left, left + width);
          chart.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
        },
      ],
    };
    const chart = new uPlot(
      { ...options, width: element.clientWidth, height, hooks },
      stack(latest().data),
      element,
    );
    // uPlot stops the click that ends a drag.
    chart.over.addEventListener("click", ({ offsetX }) => zoom(chart, offsetX, offsetX));
    const observer = new ResizeObserver(() => chart.setSize({ width: element.clientWidth, height }));
    observer.observe(element);
    plot.current = chart;
    return () => {
      observer.disconnect();
      chart.destroy();
    };
  }, [colors, height, shownZone, dark]);
  useEffect(() => plot.current?.setData(stack(data)), [data]);

  const hoveredTime = hover && data.times[hover.index];
  return (
    <div className="chart" data-zoom={onZoom && true}>
      <div ref={container} role="img" aria-label={label} style={{ height }} />
      {hover && hoveredTime !== undefined && (
        <div className="popover chart-tip" data-flip={hover.flip || undefined} style={{ left: hover.x }}>
          <span className="muted">{clockOf(shownZone).format(hoveredTime)}</span>
          {data.series.toReversed().map((series) => (
            <div key={series.label} className="row">
              <Swatch color={series.color} />
              <span className="grow truncate">{series.label}</span>
              {formatValue(data, series.values[hover.index] ?? null)}
            </div>
          ))}
        </div>
      )}
    </div>
  );
}

/** Names the colours of a chart. */
export function Legend({ series }: { readonly series: readonly Series[] }) {
  return (
    <span className="legend">
      {series.map(({ label, color }) => (
        <span key={label}>
          <Swatch color={color} />
          <span className="truncate">{label}</span>
        </span>
      ))}
    </span>
  );
}

function formatValue({ isDuration, isLines }: ChartData, value: number | null): string {
  if (isLines) return value === null ? "–" : value.toLocaleString("en", { maximumSignificantDigits: 10 });
  return (isDuration ? formatDuration : formatCount)(value ?? 0);
}

/** Returns running totals, tallest first, so that each layer is painted over the one above it. */
function stack({ times, intervalMs, series, isDuration, isLines }: ChartData): uPlot.AlignedData {
  let totals = times.map(() => 0);
  const layers = series.map(({ values }) =>
    isLines
      ? [...values]
      : (totals = totals.map((sum, index) => (isDuration ? 0 : sum) + (values[index] ?? 0))),
  );
  return [times.map((time) => time + intervalMs / 2), ...layers.toReversed()];
}

const TICK = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 4 });
const DAY = new Intl.DateTimeFormat("en", { month: "short", day: "numeric", timeZone: "UTC" });

/** Writes a time like "2026-11-30 09:00:00", as Swedish does. Without a zone, it uses the browser's. */
function clockOf(timeZone: string | undefined): Intl.DateTimeFormat {
  return new Intl.DateTimeFormat("sv-SE", { dateStyle: "short", timeStyle: "medium", timeZone });
}

function plotOptions(
  element: HTMLElement,
  data: () => ChartData,
  timeZone: string | undefined,
): Omit<uPlot.Options, "width" | "height"> {
  // A canvas cannot use CSS variables, so the browser resolves them first.
  const resolve = (token: string): string => {
    element.style.color = `var(${token})`;
    return getComputedStyle(element).color;
  };
  const axis = {
    stroke: resolve("--text-muted"),
    font: `11px ${getComputedStyle(element).fontFamily}`,
    ticks: { show: false },
  };
  const clock = clockOf(timeZone);
  const tick = (ms: number, stepMs: number): string => {
    const text = clock.format(ms);
    if (stepMs >= DAY_MS || text.endsWith("00:00:00"))
      return stepMs > DAY_MS * 27 ? text.slice(0, 7) : DAY.format(Date.parse(text.slice(0, 10)));
    return text.slice(11, stepMs < 60_000 ? 19 : 16);
  };
  const bars = uPlot.paths.bars?.({ size: [0.82, 48, 1] }) as uPlot.Series.PathBuilder;
  return {
    ms: 1,
    ...(timeZone !== undefined && { tzDate: (ms: number) => uPlot.tzDate(new Date(ms), timeZone) }),
    // A label is centred on its tick, which can be at the right edge.
    padding: [8, 26, 0, 0],
    legend: { show: false },
    cursor: { y: false, points: { show: false }, drag: { x: true, y: false, setScale: false, dist: 4 } },
    scales: {
      x: { range: () => [data().times[0] ?? 0, (data().times.at(-1) ?? 0) + data().intervalMs] },
      y: {
        range: (_, min, max) =>
          data().isLines
            ? [Math.min(0, min) * 1.05, min || max ? Math.max(0, max) * 1.05 : 1]
            : [0, Math.max(1, max) * 1.05],
      },
    },
    axes: [
      {
        ...axis,
        size: 22,
        gap: 6,
        space: 90,
        grid: { show: false },
        values: (_, ticks, __, ___, step) => ticks.map((ms) => tick(ms, step)),
      },
      {
        ...axis,
        size: data().isDuration || data().isLines ? 56 : 40,
        space: 26,
        ...(!data().isLines && {
          incrs: Array.from({ length: 13 }, (_, power) => [1, 2, 5].map((step) => step * 10 ** power)).flat(),
        }),
        grid: { stroke: resolve("--border-subtle"), width: 1 },
        values: (_, ticks) =>
          ticks.map(
            data().isLines ? (each) => TICK.format(each) : data().isDuration ? formatDuration : formatCompact,
          ),
      },
    ],
    series: [
      {},
      ...data()
        .series.toReversed()
        .map(({ color }) =>
          data().isLines
            ? { stroke: resolve(color), width: 1.5, points: { show: true, size: 4, fill: resolve(color) } }
            : { fill: resolve(color), width: 0, paths: bars, points: { show: false } },
        ),
    ],
  };
}
