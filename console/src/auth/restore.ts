import { config } from "../api/config.ts";
import { messageOf } from "../api/errors.ts";
import { resumeSession, signIn, signInError } from "./session.ts";
import { reportIncompleteSignOut } from "./sign-out.ts";

/** Signs in from a link, from the provider's redirect or from this tab's storage. Never rejects. */
export async function restoreSession(): Promise<void> {
  reportIncompleteSignOut();
  takeTokenFromLink();
  addEventListener("hashchange", takeTokenFromLink);
  const { oidc, scopeClaims } = await config;
  resumeSession(scopeClaims);
  if (oidc === null) return;
  try {
    const { resumeOidc } = await import("./oidc.ts");
    await resumeOidc(oidc);
  } catch (error) {
    signInError.set(`Sign-in failed: ${messageOf(error)}`);
  }
}

function takeTokenFromLink(): void {
  const token = new URLSearchParams(location.hash.slice(1)).get("token");
  if (token === null) return;
  history.replaceState(null, "", location.pathname + location.search);
  signIn(token);
}
