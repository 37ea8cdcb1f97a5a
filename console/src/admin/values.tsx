import { Link } from "wouter";

import { type LogPosition } from "#sdk/index.ts";
import { formatCount, humanize, type Instant, toMs } from "../lib/format.ts";
import { href } from "../lib/url-state.ts";
import { type Tone } from "../ui/feedback.tsx";

/** The last segment of a resource name. */
export function idOf(name: string): string {
  return name.slice(name.lastIndexOf("/") + 1);
}

/** The readable name of a value of a protobuf enum. */
export function labelOf(values: Readonly<Record<string, number>>, value: number): string {
  return humanize(Object.keys(values).find((key) => values[key] === value));
}

/** Formats a time for a URL. */
export function toIso(time: Instant): string {
  return new Date(toMs(time)).toISOString();
}

/** Stands in for a value that is absent. */
export function Dash() {
  return <span className="muted dash">—</span>;
}

/** A count. Zero is muted, any other count has the tone, and an unknown count is a dash. */
export function Count({
  value,
  tone,
}: {
  readonly value: bigint | number | undefined;
  readonly tone?: Tone;
}) {
  if (value === undefined) return <Dash />;
  return (
    <span className={Number(value) === 0 ? "muted" : `text-${tone ?? "neutral"}`}>{formatCount(value)}</span>
  );
}

/** Text that a table may cut off. The full text is its tooltip. */
export function Text({ children, className }: { readonly children: string; readonly className?: string }) {
  if (children === "") return <Dash />;
  return (
    <span className={className} title={children}>
      {children}
    </span>
  );
}

/** A name, such as a type or an id. Similar names differ at the end, so one that does not fit loses its start. */
export function Name({
  children,
  className = "",
}: {
  readonly children: string;
  readonly className?: string;
}) {
  if (children === "") return <Dash />;
  return (
    <span className={`name ${className}`} title={children}>
      <bdi>{children}</bdi>
    </span>
  );
}

/** The position of a record in the log. */
export function Position({ value }: { readonly value: LogPosition | undefined }) {
  if (value === undefined) return <Dash />;
  return (
    <>
      <span className="mono">{value.topic}</span>
      <br />
      Partition {value.partition}, offset {String(value.offset)}
    </>
  );
}

/** The id and source in an event's name. */
export function EventName({ name }: { readonly name: string }) {
  const [source = "", id = ""] = name.slice("events/".length).split(":").map(decode);
  return (
    <span className="mono event-name">
      <Name>{id}</Name> <Name className="muted">{source}</Name>
    </span>
  );
}

/** A link to an event and its journey. */
export function EventLink({ name, time }: { readonly name: string; readonly time?: string | undefined }) {
  return (
    <Link href={href("/event", { name, time })}>
      <EventName name={name} />
    </Link>
  );
}

function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}
