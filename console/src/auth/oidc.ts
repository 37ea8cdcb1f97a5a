import { UserManager, WebStorageStateStore } from "oidc-client-ts";

import { CONSOLE_URL, type OidcConfig } from "../api/environment.ts";
import { signIn } from "./session.ts";

let manager: UserManager | undefined;

function managerFor({ issuer, clientId, scope, audience }: OidcConfig): UserManager {
  if (manager !== undefined) return manager;
  manager = new UserManager({
    authority: issuer,
    client_id: clientId,
    scope,
    redirect_uri: CONSOLE_URL.href,
    extraQueryParams: audience ? { audience } : {},
    userStore: new WebStorageStateStore({ store: sessionStorage, prefix: "weir.oidc." }),
    requestTimeoutInSeconds: 10,
    // The library's fallback is an iframe, which the Content-Security-Policy does not allow.
    automaticSilentRenew: false,
  });
  const created = manager;
  created.events.addUserLoaded((user) => signIn(user.access_token));
  created.events.addAccessTokenExpiring(async () => {
    // If renewal fails, the token expires and the user is asked to sign in again.
    if ((await created.getUser())?.refresh_token) await created.signinSilent().catch(() => null);
  });
  return created;
}

/** Goes to the provider's sign-in page (authorization code flow with PKCE), and later returns to the current page. */
export async function signInByRedirect(config: OidcConfig): Promise<void> {
  await managerFor(config).signinRedirect({ state: location.href });
}

/** Signs in through a popup, so that the page keeps its state. */
export async function signInByPopup(config: OidcConfig): Promise<void> {
  await managerFor(config).signinPopup({ popupAbortOnClose: true });
}

/** Completes a sign-in if the provider has just redirected here, and schedules token renewal. */
export async function resumeOidc(config: OidcConfig): Promise<void> {
  const users = managerFor(config);
  const params = new URLSearchParams(location.search);
  if (!params.has("state") || !(params.has("code") || params.has("error"))) {
    await users.getUser();
    return;
  }
  const callback = location.href;
  history.replaceState(null, "", CONSOLE_URL);
  const page = (await users.signinCallback(callback))?.state;
  if (typeof page === "string" && page.startsWith(CONSOLE_URL.href)) history.replaceState(null, "", page);
}
