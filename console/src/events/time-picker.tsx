import { ChevronDown, Clock } from "lucide-react";
import { useState } from "react";

import { formatTime } from "../lib/format.ts";
import { type Zone, zone } from "../lib/preferences.ts";
import { useStore } from "../lib/store.ts";
import { parseTypedTime } from "../lib/typed-time.ts";
import { setParams } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { TextField } from "../ui/forms/fields.tsx";
import { Popover } from "../ui/popover.tsx";
import { type View } from "./view.ts";

const PRESETS = new Map([
  ["now-5m", "Last 5 minutes"],
  ["now-15m", "Last 15 minutes"],
  ["now-1h", "Last hour"],
  ["now-6h", "Last 6 hours"],
  ["now-24h", "Last 24 hours"],
  ["now-7d", "Last 7 days"],
  ["now-30d", "Last 30 days"],
  ["all", "All time"],
]);

/** The presets that are calendar days, by how many days ago they began. */
const DAYS = ["Today", "Yesterday"];

/** The midnight that was so many days ago, in filter syntax. Days differ in length when the clocks change. */
function midnight(daysAgo: number, chosenZone: Zone): string {
  const day = new Date(formatTime(Date.now(), chosenZone).slice(0, 10));
  day.setUTCDate(day.getUTCDate() - daysAgo);
  return parseTypedTime(day.toISOString().slice(0, 10), chosenZone)!;
}

/** Chooses the time range, from presets or as two times. */
export function TimePicker({ view }: { readonly view: View }) {
  const chosenZone = useStore(zone);
  const [from, to] = [display(view.from, chosenZone), display(view.to || "now", chosenZone)];
  const presets = [
    ...DAYS.map((name, ago) => ({
      name,
      start: midnight(ago, chosenZone),
      end: midnight(ago - 1, chosenZone),
    })),
    ...Array.from(PRESETS, ([start, name]) => ({ name, start, end: "now" })),
  ];
  const preset = presets.find(({ start, end }) => start === view.from && end === (view.to || "now"))?.name;
  const label = preset ?? `${from} – ${to.replace(`${from.slice(0, 10)} `, "")}`;
  if (view.isLive) {
    return (
      <Button icon={Clock} disabledReason="Turn off the live tail to choose a time range.">
        Last 15 minutes
      </Button>
    );
  }
  const trigger = (
    <Button icon={Clock} aria-label={`Time range: ${label}`}>
      {label}
      <ChevronDown />
    </Button>
  );
  return (
    <Popover label="Time range" trigger={trigger}>
      {(close) => {
        const choose = (start: string, end: string): void => {
          setParams({ from: start, to: end === "now" ? undefined : end, asof: undefined });
          close();
        };
        return (
          <div className="time-picker">
            <div>
              {presets.map(({ name, start, end }) => (
                <button
                  key={name}
                  type="button"
                  className="nav-item"
                  aria-current={name === preset || undefined}
                  onClick={() => choose(start, end)}
                >
                  {name}
                </button>
              ))}
            </div>
            <CustomRange
              from={from === "all" ? "now-24h" : from}
              to={to}
              zone={chosenZone}
              onChoose={choose}
            />
          </div>
        );
      }}
    </Popover>
  );
}

interface CustomRangeProps {
  readonly from: string;
  readonly to: string;
  readonly zone: Zone;
  readonly onChoose: (from: string, to: string) => void;
}

function CustomRange(props: CustomRangeProps) {
  const [from, setFrom] = useState(props.from);
  const [to, setTo] = useState(props.to);
  const [isSubmitted, setSubmitted] = useState(false);
  const [start, end] = [parseTypedTime(from, props.zone), parseTypedTime(to, props.zone)];
  const isReversed = Date.parse(start ?? "") >= Date.parse(end ?? "");
  const errorOf = (time: string | undefined) =>
    isSubmitted && time === undefined ? "Enter a date and time, or now-2h." : undefined;
  return (
    <form
      className="stack"
      onSubmit={(event) => {
        event.preventDefault();
        setSubmitted(true);
        if (start !== undefined && end !== undefined && !isReversed) props.onChoose(start, end);
      }}
    >
      <TextField label="From" mono value={from} onChange={setFrom} error={errorOf(start)} />
      <TextField
        label="To"
        mono
        value={to}
        onChange={setTo}
        error={isReversed ? "The end must be after the start." : errorOf(end)}
        hint={`Such as 2026-01-31 14:05 (${props.zone === "utc" ? "UTC" : "local time"}) or now-2h.`}
      />
      <Button type="submit" variant="primary">
        Apply
      </Button>
    </form>
  );
}

function display(time: string, chosenZone: Zone): string {
  const ms = /^\d{4}-/.test(time) ? Date.parse(time) : Number.NaN;
  return Number.isNaN(ms) ? time : formatTime(ms, chosenZone);
}
