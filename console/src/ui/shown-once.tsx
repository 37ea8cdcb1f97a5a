import { type ReactNode, useEffect, useLayoutEffect, useRef } from "react";
import { flushSync } from "react-dom";

import { createStore, useStore } from "../lib/store.ts";
import { Button } from "./button.tsx";
import { Dialog, type DialogProps } from "./dialog.tsx";
import { UnsavedGuard } from "./forms/unsaved-guard.tsx";
import { useUnsavedWork } from "./forms/unsaved-work.ts";

// A secret that cannot be read again must outlive the page that got it. Back asks first, but a browser does not let a page
// stop it in a frame, or twice in a row. So the page only hands its secret over, and the dialog is rendered outside all pages.

type Content = Omit<DialogProps, "onClose" | "onSubmit" | "footer">;

interface Secret {
  readonly content: Content;
  /** Removes the dialog, and tells the page unless the user has left it. */
  close(this: void): void;
}

const shown = createStore<Secret | undefined>(undefined);

const QUESTION = {
  title: "Leave before saving the secret?",
  text: "It cannot be shown again. If you leave, its dialog stays open until you have saved it.",
  stay: "Stay",
  leave: "Leave this page",
};

/** Shows a secret that cannot be read again, until the user says that it is saved. It needs a {@link ShownOnceOutlet}. */
export function ShownOnceDialog({ onSaved, ...content }: Content & { readonly onSaved: () => void }) {
  const isMounted = useRef(false);
  const isClosed = useRef(false);
  useLayoutEffect(() => {
    isMounted.current = true;
    return () => void (isMounted.current = false);
  }, []);
  useLayoutEffect(() => {
    if (isClosed.current) return;
    shown.set({
      content,
      close() {
        isClosed.current = true;
        // `onSaved` may navigate, so the guard must be gone first.
        flushSync(() => shown.set(undefined));
        if (isMounted.current) onSaved();
      },
    });
  });
  return null;
}

/** Renders the open {@link ShownOnceDialog} with `notice` at its top, and forgets the secret when it is removed itself. */
export function ShownOnceOutlet({ notice }: { readonly notice?: ReactNode }) {
  const secret = useStore(shown);
  useUnsavedWork(secret !== undefined);
  useEffect(() => () => shown.set(undefined), []);
  if (secret === undefined) return null;
  const { content, close } = secret;
  const button = (
    <Button variant="primary" onClick={close}>
      I have saved it
    </Button>
  );
  return (
    <Dialog {...content} footer={button}>
      {notice}
      {content.children}
      <UnsavedGuard question={QUESTION} />
    </Dialog>
  );
}
