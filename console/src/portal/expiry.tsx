import { useEffect, useState } from "react";

import { Button } from "../ui/button.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Time } from "../ui/time.tsx";

// A new link loads a new document, and the portal stores neither a form nor a secret. So it warns before the link expires,
// and afterwards leaves unsaved work on the page until the user has copied it.

const WARN_BEFORE_MS = 5 * 60_000;
const CHECK_INTERVAL_MS = 10_000;

/** Asks the user to save, in the last minutes of a link. `expiresAt` is in epoch milliseconds. */
export function ExpiryWarning({ expiresAt }: { readonly expiresAt: number }) {
  const [now, setNow] = useState(Date.now);
  useEffect(() => {
    // One long timeout would not count the time for which the device sleeps.
    const timer = setInterval(() => setNow(Date.now()), CHECK_INTERVAL_MS);
    return () => clearInterval(timer);
  }, []);
  if (expiresAt - now > WARN_BEFORE_MS) return null;
  const hasExpired = now >= expiresAt;
  return (
    <div className="link-notice" role="alert">
      <Notice tone="warning">
        <strong>
          This link {hasExpired ? "expired" : "expires"} at <Time value={expiresAt} />.
        </strong>{" "}
        {hasExpired ? "Copy what you want to keep." : "Save your changes before then."}
      </Notice>
    </div>
  );
}

/** Says that the work on the page can no longer be saved. `onContinue` gives it up. */
export function ExpiredNotice({ onContinue }: { readonly onContinue: () => void }) {
  const action = (
    <Button size="small" onClick={onContinue}>
      Continue
    </Button>
  );
  return (
    <div className="link-notice">
      <Notice tone="danger" action={action}>
        <strong>This link has expired, so nothing more can be saved.</strong> Copy what you want to keep, and
        then continue.
      </Notice>
    </div>
  );
}
