import { useEffect, useRef, useState } from "react";
import { navigate } from "wouter/use-browser-location";

import { Button } from "../button.tsx";
import { Dialog } from "../dialog.tsx";

const ABOUT_FORM = {
  title: "Leave without saving?",
  text: "What you have changed in this form will be lost.",
  stay: "Keep editing",
  leave: "Discard changes",
};

/**
 * While it is rendered, asks before the user leaves the page. A browser without the Navigation API asks only on unloading,
 * and a frame never asks on unloading.
 */
export function UnsavedGuard({ question = ABOUT_FORM }: { readonly question?: typeof ABOUT_FORM }) {
  const [attempt, setAttempt] = useState<NavigateEvent>();
  const isDiscarded = useRef(false);
  useEffect(() => {
    const listeners = new AbortController();
    const { signal } = listeners;
    // In a frame, the question would let the user refuse the next account's link, and stay in the previous account.
    if (parent === window) addEventListener("beforeunload", (event) => event.preventDefault(), { signal });
    const ask = (event: NavigateEvent): void => {
      const { sameDocument, url } = event.destination;
      const staysOnPage = url.split("#")[0] === location.href.split("#")[0];
      if (isDiscarded.current || !event.cancelable || !sameDocument || staysOnPage) return;
      event.preventDefault();
      setAttempt(event);
    };
    if ("navigation" in globalThis) navigation.addEventListener("navigate", ask, { signal });
    return () => listeners.abort();
  }, []);
  if (attempt === undefined) return null;
  const stay = (): void => setAttempt(undefined);
  const leave = (): void => {
    isDiscarded.current = true;
    setAttempt(undefined);
    if (attempt.navigationType === "traverse") navigation.traverseTo(attempt.destination.key);
    else navigate(attempt.destination.url);
  };
  return (
    <Dialog
      title={question.title}
      onClose={stay}
      footer={
        <>
          <Button onClick={stay}>{question.stay}</Button>
          <Button variant="danger" onClick={leave}>
            {question.leave}
          </Button>
        </>
      }
    >
      <p>{question.text}</p>
    </Dialog>
  );
}
