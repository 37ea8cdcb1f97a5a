import { session } from "../auth/session.ts";
import { theme } from "../lib/preferences.ts";
import { createPersistentStore } from "../lib/store.ts";

/** Whether the portal is in a frame of the operator's page. */
export const IS_EMBEDDED = parent !== window;

const savedToken = createPersistentStore(
  "weir.portal.token",
  (stored) => (typeof stored === "string" ? stored : ""),
  "sessionStorage",
);

/** Starts the session with the token in the link's fragment, or after a reload with this tab's. Removes it from the address. */
export function openLink(): void {
  const link = readLink();
  const [linked, wanted] = [link.get("token"), link.get("theme")];
  if (wanted === "light" || wanted === "dark" || wanted === "system") theme.set(wanted);
  if (linked !== null) {
    savedToken.set(linked);
    history.replaceState(null, "", location.pathname + location.search);
  }
  const token = savedToken.get();
  // Anything else could not be sent in a header.
  if (/^[!-~]+$/.test(token)) session.set({ token, subject: "", scopes: [], expiresAt: Infinity });
  // The new link may be another tenant's, so nothing on the page may outlive it.
  addEventListener("hashchange", () => readLink().has("token") && location.reload());
}

function readLink(): URLSearchParams {
  return new URLSearchParams(location.hash.slice(1));
}
