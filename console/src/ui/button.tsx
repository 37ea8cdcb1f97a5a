import { Check, Copy, LoaderCircle, type LucideIcon } from "lucide-react";
import { type ComponentProps, type MouseEvent, useEffect, useState } from "react";

import { type Scope, useMissingScope } from "../auth/session.ts";
import { toPlainMessage } from "./message.tsx";
import { copyText, toast } from "./toast.tsx";
import { Tooltip } from "./tooltip.tsx";

interface ButtonProps extends ComponentProps<"button"> {
  readonly variant?: "default" | "primary" | "danger" | "ghost";
  readonly size?: "default" | "small";
  readonly icon?: LucideIcon;
  /** The name and tooltip of a button that has only an icon. */
  readonly label?: string;
  /** Disables the button, with the reason, if the token lacks this scope. */
  readonly scope?: Scope | undefined;
  /** Disables the button and explains why. */
  readonly disabledReason?: string | undefined;
  /** Shows a spinner and ignores clicks. */
  readonly busy?: boolean;
}

/** A button. While disabled it stays focusable, and says why when it is focused or pressed. */
export function Button(props: ButtonProps) {
  const { variant = "default", size = "default", icon, label, scope, disabledReason, ...rest } = props;
  const { busy = false, disabled = false, className = "", children, onClick, ...native } = rest;
  const reason = useMissingScope(scope) ?? (disabledReason && toPlainMessage(disabledReason));
  const isDisabled = disabled || busy || reason !== undefined;
  const Icon = busy ? LoaderCircle : icon;
  function refuse(event: MouseEvent): void {
    event.preventDefault();
    // A phone has no tooltips, and Enter in a field shows none.
    if (reason !== undefined && !busy) toast(reason);
  }
  return (
    <Tooltip text={reason ?? label}>
      <button
        type="button"
        aria-label={label}
        aria-description={reason}
        aria-disabled={isDisabled || undefined}
        {...native}
        className={`button button-${variant} ${className}`}
        data-size={size}
        data-icon-only={children === undefined || undefined}
        onClick={isDisabled ? refuse : onClick}
      >
        {Icon && <Icon className={busy ? "spin" : ""} />}
        {children}
      </button>
    </Tooltip>
  );
}

/** An icon button that copies a text. */
export function CopyButton({ text, label = "Copy" }: { readonly text: string; readonly label?: string }) {
  const [isCopied, setCopied] = useState(false);
  useEffect(() => {
    if (!isCopied) return undefined;
    const timer = setTimeout(() => setCopied(false), 1500);
    return () => clearTimeout(timer);
  }, [isCopied]);
  return (
    <Button
      variant="ghost"
      size="small"
      icon={isCopied ? Check : Copy}
      label={label}
      onClick={() => void copyText(text).then(setCopied)}
    />
  );
}
