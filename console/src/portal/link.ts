import { navigate } from "wouter/use-browser-location";

import { APP_URL } from "../api/environment.ts";
import { session } from "../auth/session.ts";
import { theme } from "../lib/preferences.ts";
import { createPersistentStore } from "../lib/store.ts";

/** Whether the portal is in a frame of the operator's page. */
export const IS_EMBEDDED = parent !== window;

const forThisTab = (name: string) =>
  createPersistentStore(
    `weir.portal.${name}`,
    (stored) => (typeof stored === "string" ? stored : ""),
    "sessionStorage",
  );

const savedToken = forThisTab("token");
/** The page that the latest link led to. */
const linkedPage = forThisTab("linked-page");
/** The page that was open when a token ran out, and that token's tenant. */
const [leftPage, leftTenant] = [forThisTab("left-page"), forThisTab("left-tenant")];

/** Starts the session with the token in the link's fragment, or after a reload with this tab's. Removes it from the address. */
export function openLink(): void {
  const link = readLink();
  const [linked, wanted] = [link.get("token"), link.get("theme")];
  if (wanted === "light" || wanted === "dark" || wanted === "system") theme.set(wanted);
  if (linked !== null) {
    savedToken.set(linked);
    history.replaceState(null, "", currentPage());
    // A link that differs from the last one in more than its token was made to show its own page.
    if (![APP_URL.pathname, linkedPage.get()].includes(currentPage())) leftPage.set("");
    linkedPage.set(currentPage());
  }
  const token = savedToken.get();
  // Anything else could not be sent in a header.
  if (/^[!-~]+$/.test(token)) session.set({ token, subject: "", scopes: [], expiresAt: Infinity });
  // The new link may be another tenant's, so nothing on the page may outlive it.
  addEventListener("hashchange", () => readLink().has("token") && location.reload());
}

/** Notes the open page, for {@link returnToPage}. Call it when the tenant's token has run out. */
export function rememberPage(tenant: string): void {
  leftPage.set(currentPage());
  leftTenant.set(tenant);
}

/** Opens the remembered page if it is this tenant's, and forgets it either way. Call it when the server has accepted a token. */
export function returnToPage(tenant: string): void {
  const page = leftTenant.get() === tenant ? leftPage.get() : "";
  leftPage.set("");
  leftTenant.set("");
  if (page.startsWith(APP_URL.pathname)) navigate(page, { replace: true });
}

/** Without the fragment, which can hold a token. */
function currentPage(): string {
  return location.pathname + location.search;
}

function readLink(): URLSearchParams {
  return new URLSearchParams(location.hash.slice(1));
}
