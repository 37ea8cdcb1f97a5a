import { useEffect, useState } from "react";

import { formatDuration, formatTime, type Instant, toMs } from "../lib/format.ts";
import { zone } from "../lib/preferences.ts";
import { useStore } from "../lib/store.ts";

interface TimeProps {
  readonly value: Instant | undefined;
  /** Shows "3 min ago" or "in 5 s". */
  readonly relative?: boolean;
  /** Shows milliseconds. */
  readonly precise?: boolean;
}

/** A time in the chosen zone, or a dash if there is none. */
export function Time({ value, relative = false, precise = false }: TimeProps) {
  const chosen = useStore(zone);
  if (value === undefined) return <span className="muted dash">—</span>;
  const iso = new Date(toMs(value)).toISOString();
  return (
    <time dateTime={iso} title={relative ? formatTime(value, chosen) : iso}>
      {relative ? <Relative ms={toMs(value)} /> : formatTime(value, chosen, precise)}
    </time>
  );
}

const UTC_TIME = /\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z/g;

/** A text that the server has written, with its times in the chosen zone. */
export function WithLocalTimes({ children }: { readonly children: string }) {
  const chosen = useStore(zone);
  return children.replaceAll(UTC_TIME, (text) => {
    const ms = Date.parse(text);
    return Number.isNaN(ms) ? text : formatTime(ms, chosen);
  });
}

function Relative({ ms }: { readonly ms: number }) {
  const [, setTicks] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => setTicks((ticks) => ticks + 1), 5000);
    return () => clearInterval(timer);
  }, []);
  return formatAge(ms);
}

/** Returns "3 min ago" or "in 5 s" for a time in milliseconds since 1970. */
export function formatAge(ms: number): string {
  const age = Math.round((Date.now() - ms) / 1000) * 1000;
  if (age === 0) return "just now";
  return age > 0 ? `${formatDuration(age)} ago` : `in ${formatDuration(-age)}`;
}
