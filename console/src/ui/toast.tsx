import { createStore, useStore } from "../lib/store.ts";

const message = createStore<string | undefined>(undefined);
let timer: ReturnType<typeof setTimeout> | undefined;

/** Briefly confirms an action. Errors belong next to their cause instead. */
export function toast(text: string): void {
  message.set(text);
  clearTimeout(timer);
  // A long message stays until it can have been read.
  timer = setTimeout(() => message.set(undefined), Math.max(4000, 60 * text.length));
}

/** Copies a text to the clipboard and reports the outcome. Resolves with whether it worked. */
export async function copyText(text: string): Promise<boolean> {
  try {
    await navigator.clipboard.writeText(text);
    toast("Copied to the clipboard.");
    return true;
  } catch {
    toast("The browser blocked the clipboard. Select the text and copy it.");
    return false;
  }
}

/** Shows the current toast. */
export function Toaster() {
  const text = useStore(message);
  return (
    <div className="toaster" role="status" aria-live="polite">
      {text !== undefined && <div className="toast">{text}</div>}
    </div>
  );
}
