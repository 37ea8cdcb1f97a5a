import { useEffect, useEffectEvent } from "react";

/** Handles single keys, by their `KeyboardEvent.key`, unless the user is typing or a dialog or menu is open. */
export function useKeys(handlers: Readonly<Record<string, (() => void) | undefined>>): void {
  const onKeyDown = useEffectEvent((event: KeyboardEvent) => {
    if (event.defaultPrevented || event.ctrlKey || event.metaKey || event.altKey) return;
    const target = event.target instanceof Element ? event.target : document.body;
    if (target.closest("input, textarea, select, [contenteditable], [role=dialog], [role=menu]")) return;
    if (event.key === "Enter" && target.closest("a, button, summary")) return;
    const handler = handlers[event.key];
    if (handler === undefined) return;
    event.preventDefault();
    handler();
  });
  useEffect(() => {
    const listener = (event: KeyboardEvent): void => onKeyDown(event);
    addEventListener("keydown", listener);
    return () => removeEventListener("keydown", listener);
  }, []);
}
