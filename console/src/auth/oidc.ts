import { OidcClient, UserManager, WebStorageStateStore } from "oidc-client-ts";

import { type OidcConfig } from "../api/config.ts";
import { APP_URL } from "../api/environment.ts";
import { session } from "./session.ts";
import { signIn } from "./token.ts";

let manager: UserManager | undefined;
let renewal: Promise<unknown> | undefined;

function managerFor({ issuer, clientId, scope, audience }: OidcConfig): UserManager {
  if (manager !== undefined) return manager;
  manager = new UserManager({
    authority: issuer,
    client_id: clientId,
    scope,
    redirect_uri: APP_URL.href,
    extraQueryParams: audience ? { audience } : {},
    userStore: new WebStorageStateStore({ store: sessionStorage, prefix: "weir.oidc." }),
    requestTimeoutInSeconds: 10,
    // The library's fallback is an iframe, which the Content-Security-Policy does not allow.
    automaticSilentRenew: false,
  });
  const created = manager;
  created.events.addUserLoaded((user) => signIn(user.access_token));
  created.events.addAccessTokenExpiring(() => renew(created));
  // The timed renewal can fail, for example if a laptop wakes up before its network does.
  session.subscribe(() => {
    if (session.get()?.rejection !== undefined) void renewIfExpired(created);
  });
  return created;
}

/** Renews the provider's token, unless the user has supplied another token since. If renewal fails, the old token stays. */
async function renew(users: UserManager): Promise<void> {
  const user = await users.getUser();
  if (!user?.refresh_token || user.access_token !== session.get()?.token) return;
  // One request at a time, because a provider may end the session if a refresh token is used twice.
  renewal ??= users.signinSilent().catch(() => null);
  await renewal;
  renewal = undefined;
}

/** Leaves a current token alone, because a server that rejects it would reject every replacement too. */
async function renewIfExpired(users: UserManager): Promise<void> {
  if ((await users.getUser())?.expired) await renew(users);
}

/** Goes to the provider's sign-in page (authorization code flow with PKCE), and later returns to the current page. */
export async function signInByRedirect(config: OidcConfig): Promise<void> {
  await managerFor(config).signinRedirect({ state: location.href });
}

/** Signs in through a popup, so that the page keeps its state. */
export async function signInByPopup(config: OidcConfig): Promise<void> {
  await managerFor(config).signinPopup({ popupAbortOnClose: true });
}

/** Completes a sign-in if the provider has just redirected here, renews an expired token, and schedules the next renewal. */
export async function resumeOidc(config: OidcConfig): Promise<void> {
  const users = managerFor(config);
  const params = new URLSearchParams(location.search);
  if (!params.has("state") || !(params.has("code") || params.has("error"))) {
    await renewIfExpired(users);
    return;
  }
  const callback = location.href;
  history.replaceState(null, "", APP_URL);
  const page = (await users.signinCallback(callback))?.state;
  if (typeof page === "string" && page.startsWith(APP_URL.href)) history.replaceState(null, "", page);
}

/** What remains of a sign-in at the provider. Each step is skipped if the provider does not offer it. */
export interface ProviderSession {
  /** Revokes the refresh token (RFC 7009). */
  revoke(): Promise<void>;
  /** The provider's page that ends its session and returns to the console (RP-Initiated Logout). */
  signOutUrl(): Promise<string | undefined>;
}

/** Stops renewing, and takes the provider's tokens out of storage. Returns undefined if this tab has none. */
export async function takeProviderSession(config: OidcConfig): Promise<ProviderSession | undefined> {
  const users = managerFor(config);
  const user = await users.getUser();
  if (user === null) return undefined;
  await users.removeUser();
  const { settings, metadataService } = users;
  // The manager's own methods need the user in storage, and revoking through it signs in again.
  const client = new OidcClient(settings, metadataService);
  return {
    async revoke() {
      if (user.refresh_token && (await metadataService.getRevocationEndpoint()))
        await client.revokeToken(user.refresh_token, "refresh_token");
    },
    async signOutUrl() {
      if (!(await metadataService.getEndSessionEndpoint())) return undefined;
      const { url } = await client.createSignoutRequest({
        ...(user.id_token !== undefined && { id_token_hint: user.id_token }),
        client_id: config.clientId,
        post_logout_redirect_uri: APP_URL.href,
        // Amazon Cognito's name for the same address.
        extraQueryParams: { logout_uri: APP_URL.href },
      });
      return url;
    },
  };
}
