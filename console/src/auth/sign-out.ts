import { config } from "../api/config.ts";
import { messageOf } from "../api/errors.ts";
import { signInError } from "./session.ts";
import { forgetDevice } from "./token.ts";

/** Outlasts the page, so that the sign-in page can say what signing out left undone. */
const PROBLEM_KEY = "weir.sign-out-problem";

/** Forgets all tokens, signs out at the provider if it issued them, and loads the sign-in page. */
export function signOut(): void {
  void leave();
}

async function leave(): Promise<void> {
  const problems: string[] = [];
  let next: string | undefined;
  try {
    const { oidc } = await config;
    const atProvider =
      oidc === null ? undefined : await (await import("./oidc.ts")).takeProviderSession(oidc);
    // Before waiting for the provider, so that a reload in the meantime is signed out too.
    forgetTokens();
    await atProvider?.revoke().catch((error: unknown) => problems.push(messageOf(error)));
    next = await atProvider?.signOutUrl();
  } catch (error) {
    problems.push(messageOf(error));
  }
  // A renewal that was in flight may have stored tokens again.
  forgetTokens();
  if (problems[0] !== undefined) sessionStorage.setItem(PROBLEM_KEY, problems[0]);
  if (next === undefined) location.reload();
  else location.assign(next);
}

function forgetTokens(): void {
  forgetDevice();
  for (const key of Object.keys(sessionStorage)) if (key.startsWith("weir.")) sessionStorage.removeItem(key);
}

/** Shows on the sign-in page, once, that the last sign-out did not reach the provider. */
export function reportIncompleteSignOut(): void {
  const problem = sessionStorage.getItem(PROBLEM_KEY);
  if (problem === null) return;
  sessionStorage.removeItem(PROBLEM_KEY);
  signInError.set(
    `You are signed out of Weir, but your identity provider did not confirm it. Sign out there too. (${problem})`,
  );
}
