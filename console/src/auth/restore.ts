import { config } from "../api/config.ts";
import { messageOf } from "../api/errors.ts";
import { signInError } from "./session.ts";
import { followSignOuts, reportIncompleteSignOut } from "./sign-out.ts";
import { resumeSession, signIn } from "./token.ts";

/** Signs in from a link, from the provider's redirect or from the browser's storage. Never rejects. */
export async function restoreSession(): Promise<void> {
  reportIncompleteSignOut();
  const linked = takeTokenFromLink();
  const { oidc, scopeClaims } = await config;
  await followSignOuts();
  await resumeSession(scopeClaims);
  if (linked !== null) await signIn(linked);
  const followLink = (): void => {
    const token = takeTokenFromLink();
    if (token !== null) void signIn(token);
  };
  followLink();
  addEventListener("hashchange", followLink);
  if (oidc === null) return;
  try {
    const { resumeOidc } = await import("./oidc.ts");
    await resumeOidc(oidc);
  } catch (error) {
    signInError.set(`Sign-in failed: ${messageOf(error)}`);
  }
}

function takeTokenFromLink(): string | null {
  const token = new URLSearchParams(location.hash.slice(1)).get("token");
  if (token !== null) history.replaceState(null, "", location.pathname + location.search);
  return token;
}
