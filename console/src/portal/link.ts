/**
 * Decides which token the portal acts with. It must be that of the latest link that the operator's page has given.
 *
 * For example, the operator's page embeds Ann's link, the user switches to Bob's account and presses Back. The page now
 * has Bob's link in `src`, but the browser ignores that and loads the frame's address from the history. Firefox does
 * the same on a reload. Nothing that the frame can read says whose page is around it, not even its name, which the
 * operator may reuse. So:
 *
 * | The document | In a frame | In a tab of its own |
 * |---|---|---|
 * | gets a link | uses it, and keeps it in memory only | uses it, and saves it for the tab |
 * | is reloaded, or loaded from the history | has no account, and asks for a link | uses the tab's latest link |
 * | returns from the back/forward cache | has no account, and asks for a link | is reloaded |
 */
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

/** The token of the tab's latest link, unless a frame got that link. */
const savedToken = forThisTab("token");
/** The page that the latest link led to. */
const linkedPage = forThisTab("linked-page");
/** The page that was open when a token ran out, and that token's tenant. */
const [leftPage, leftTenant] = [forThisTab("left-page"), forThisTab("left-tenant")];

/** The state of a history entry from which the frame has asked for a link. */
const HAS_ASKED = "asked-for-link";

/** Starts the session if the portal can be sure of its token, and removes the link's token from the address. */
export function openLink(): void {
  const link = readLink();
  const linked = link.get("token");
  const wanted = link.get("theme");
  if (wanted === "light" || wanted === "dark" || wanted === "system") theme.set(wanted);
  const [load] = performance.getEntriesByType("navigation") as PerformanceNavigationTiming[];

  if (linked === null) {
    if (IS_EMBEDDED) reportLostLink(load?.type);
    else startSession(savedToken.get());
    return;
  }

  removeLink();
  // A link stays in the history if the user leaves before this script runs. A later link may have replaced it.
  if (load?.type === "back_forward") {
    savedToken.set("");
    askForLink();
    return;
  }
  savedToken.set(IS_EMBEDDED ? "" : linked);
  // A link that differs from the last one in more than its token was made to show its own page.
  if (![APP_URL.pathname, linkedPage.get()].includes(currentPage())) leftPage.set("");
  linkedPage.set(currentPage());
  startSession(linked);
}

/** Ends the session as soon as its link may no longer be the latest. `unmount` removes everything from the page. */
export function watchLink(unmount: () => void): void {
  function restart(): void {
    session.set(undefined);
    // Otherwise a half-filled form would let the user cancel the reload.
    unmount();
    location.reload();
  }

  let isFromHistory = false;
  if ("navigation" in globalThis)
    navigation.addEventListener("navigate", (event) => (isFromHistory = event.navigationType === "traverse"));
  // A link that differs from the address only in its fragment loads no new document. "hashchange" would come in a later
  // task, by which time the portal may have changed the address.
  addEventListener("popstate", () => {
    if (!readLink().has("token")) return;
    if (isFromHistory) removeLink();
    // The new link may be another tenant's, so nothing on the page may outlive it.
    else restart();
  });

  addEventListener("pagehide", ({ persisted }) => persisted && session.set(undefined));
  addEventListener("pageshow", ({ persisted }) => {
    if (!persisted) return;
    if (IS_EMBEDDED) askForLink();
    else restart();
  });
}

/** Asks the page around the portal, if there is one, for a new link. */
export function askForLink(): void {
  if (IS_EMBEDDED) parent.postMessage({ type: "weir.portal.expired" }, "*");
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

/** Asks for a link, except where a page that answers by reloading itself would reload for ever. */
function reportLostLink(loadType: NavigationTimingType | undefined): void {
  // The page has embedded the portal without a link.
  if (loadType === "navigate") return;
  // When a page reloads, Firefox takes the address of a frame in its HTML from the history again.
  if (loadType === "reload" && history.state === HAS_ASKED) return;
  history.replaceState(HAS_ASKED, "");
  askForLink();
}

function startSession(token: string): void {
  // Anything else could not be sent in a header.
  if (/^[!-~]+$/.test(token)) session.set({ token, subject: "", scopes: [], expiresAt: Infinity });
}

/** Without the fragment, which can hold a token. */
function currentPage(): string {
  return location.pathname + location.search;
}

function readLink(): URLSearchParams {
  return new URLSearchParams(location.hash.slice(1));
}

function removeLink(): void {
  history.replaceState(null, "", currentPage());
}
