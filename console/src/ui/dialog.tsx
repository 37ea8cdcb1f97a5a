import * as Radix from "@radix-ui/react-dialog";
import { X } from "lucide-react";
import { type ReactNode, useState } from "react";

import { Button } from "./button.tsx";

/** The props of {@link Dialog}. */
export interface DialogProps {
  readonly title: string;
  readonly description?: ReactNode;
  /** Without it, the dialog cannot be dismissed. */
  readonly onClose?: () => void;
  /** Makes the dialog a form. */
  readonly onSubmit?: () => void;
  /** Buttons, with the main one last. */
  readonly footer?: ReactNode;
  readonly wide?: boolean;
  readonly children: ReactNode;
}

/** The last control outside any dialog that opened one. A dialog that replaced another returns the focus there. */
let openerOnPage: HTMLElement | undefined;

/** A modal dialog, open for as long as it is rendered. Its children are stacked. */
export function Dialog({
  title,
  description,
  onClose,
  onSubmit,
  footer,
  wide = false,
  children,
}: DialogProps) {
  const [opener] = useState(document.activeElement);
  const Content = onSubmit ? "form" : "div";
  return (
    <Radix.Root open onOpenChange={() => onClose?.()}>
      <Radix.Portal>
        <Radix.Overlay className="overlay">
          <Radix.Content
            className="dialog"
            data-wide={wide || undefined}
            {...(description === undefined && { "aria-describedby": undefined })}
            onInteractOutside={(event) => onSubmit && event.preventDefault()}
            onOpenAutoFocus={(event) => {
              event.preventDefault();
              if (opener instanceof HTMLElement && !opener.closest(".dialog")) openerOnPage = opener;
              const dialog = event.target as HTMLElement;
              (dialog.querySelector<HTMLElement>("input, textarea, select") ?? dialog).focus();
            }}
            onCloseAutoFocus={() =>
              (opener instanceof HTMLElement && opener.isConnected ? opener : openerOnPage)?.focus()
            }
          >
            <header className="dialog-header">
              <div className="grow">
                <Radix.Title>{title}</Radix.Title>
                {description !== undefined && (
                  <Radix.Description className="muted">{description}</Radix.Description>
                )}
              </div>
              {onClose && (
                <Button variant="ghost" size="small" icon={X} aria-label="Close" onClick={onClose} />
              )}
            </header>
            <Content
              onSubmit={(event) => {
                event.stopPropagation();
                if (!onSubmit) return;
                event.preventDefault();
                onSubmit();
              }}
            >
              <div className="dialog-body stack">{children}</div>
              {footer !== undefined && <footer className="dialog-footer">{footer}</footer>}
            </Content>
          </Radix.Content>
        </Radix.Overlay>
      </Radix.Portal>
    </Radix.Root>
  );
}
