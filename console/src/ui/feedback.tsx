import { Code } from "@connectrpc/connect";
import { CircleAlert, CircleCheck, Inbox, Info, type LucideIcon, TriangleAlert } from "lucide-react";
import { type ReactNode, useEffect, useState } from "react";

import { weirErrorOf } from "#sdk/index.ts";
import { IS_PORTAL } from "../api/environment.ts";
import { limitDelayOf, messageOf } from "../api/errors.ts";
import { formatDuration } from "../lib/format.ts";
import { Button } from "./button.tsx";
import { Message } from "./message.tsx";

/** The meaning of a colour. */
export type Tone = "neutral" | "info" | "success" | "warning" | "danger";

/** A short status label. */
export function Badge({
  tone = "neutral",
  children,
}: {
  readonly tone?: Tone;
  readonly children: ReactNode;
}) {
  return <span className={`badge tone-${tone}`}>{children}</span>;
}

const ICONS = {
  neutral: Info,
  info: Info,
  success: CircleCheck,
  warning: TriangleAlert,
  danger: CircleAlert,
};

interface NoticeProps {
  readonly tone?: Tone;
  readonly action?: ReactNode;
  readonly children: ReactNode;
}

/** A message in a tinted box. */
export function Notice({ tone = "info", action, children }: NoticeProps) {
  const Icon = ICONS[tone];
  return (
    <div className={`notice tone-${tone}`} role={tone === "danger" ? "alert" : undefined}>
      <Icon />
      <div className="notice-text">{children}</div>
      {action}
    </div>
  );
}

/** Why a call failed, and how long to wait after a limit. Renders nothing without an error. */
export function ErrorNotice({
  error,
  onRetry,
}: {
  readonly error: unknown;
  readonly onRetry?: () => unknown;
}) {
  const delayMs = limitDelayOf(error);
  const [waitedFor, setWaitedFor] = useState<unknown>();
  useEffect(() => {
    if (delayMs === undefined) return undefined;
    const timer = setTimeout(() => setWaitedFor(error), delayMs);
    return () => clearTimeout(timer);
  }, [error, delayMs]);
  if (error === null || error === undefined) return null;
  // After the wait, the server's advice on when to retry is out of date.
  const message = waitedFor === error ? "A limit was reached." : messageOf(error);
  const { code, reason, message: original } = weirErrorOf(error) ?? {};
  // An operator can look up the server's own message by its code.
  const showsReason = !IS_PORTAL && reason !== undefined && messageOf(error) === original;
  const [first = "", ...further] = message.split("\n");
  // It does not count down, because a screen reader would read the alert again every second.
  const wait =
    delayMs === undefined || waitedFor === error
      ? undefined
      : `You can try again in ${formatDuration(Math.ceil(delayMs / 1000) * 1000)}.`;
  const retry = onRetry && code !== Code.InvalidArgument && (
    <Button size="small" disabledReason={wait} onClick={() => void onRetry()}>
      Retry
    </Button>
  );
  return (
    <Notice tone="danger" action={retry}>
      <Message text={first} /> {showsReason && <span className="notice-code">{reason}</span>}
      {delayMs !== undefined && <div>{wait ?? "You can try again now."}</div>}
      {further.map((line, index) => (
        <div key={index}>
          <Message text={line} />
        </div>
      ))}
    </Notice>
  );
}

interface EmptyStateProps {
  readonly icon?: LucideIcon;
  readonly title: string;
  readonly action?: ReactNode;
  readonly children?: ReactNode;
}

/** Says that there is nothing to show, and what to do next. */
export function EmptyState({ icon: Icon = Inbox, title, action, children }: EmptyStateProps) {
  return (
    <div className="empty">
      <span className="empty-icon">
        <Icon />
      </span>
      <strong>{title}</strong>
      {children !== undefined && <p>{children}</p>}
      {action}
    </div>
  );
}

/** A placeholder for content that is loading. */
export function Skeleton({ lines = 3 }: { readonly lines?: number }) {
  return (
    <div className="skeleton" role="progressbar" aria-label="Loading">
      {Array.from({ length: lines }, (_, index) => (
        <span key={index} />
      ))}
    </div>
  );
}

/** A progress bar. `value` is between 0 and 1. */
export function Progress(props: { readonly value: number; readonly label: string; readonly tone?: Tone }) {
  const percent = Math.round(Math.min(1, Math.max(0, props.value || 0)) * 100);
  return (
    <div
      className={`progress tone-${props.tone ?? "info"}`}
      role="meter"
      aria-label={props.label}
      aria-valuenow={percent}
    >
      <span style={{ width: `${percent}%` }} />
    </div>
  );
}
