import { config } from "../api/config.ts";
import { messageOf } from "../api/errors.ts";
import { session, signInError } from "./session.ts";
import { forgetDevice } from "./token.ts";

/** Outlasts the page, so that the sign-in page can say what signing out left undone. */
const PROBLEM_KEY = "weir.sign-out-problem";

/** In localStorage, the time of the last sign-out in this browser. In a tab that is signed in, the last that it knows of. */
const SIGNED_OUT_KEY = "weir.signed-out";

/** Forgets the tokens of all tabs, signs out at the provider if it issued them, and loads the sign-in page. */
export function signOut(): void {
  void leave();
}

async function leave(): Promise<void> {
  // In this order, so that the other tabs do not sign in again with the remembered token.
  forgetDevice();
  localStorage.setItem(SIGNED_OUT_KEY, String(Date.now()));
  const problems: string[] = [];
  let next: string | undefined;
  try {
    const atProvider = await takeSessionAtProvider();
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

/** Signs this tab out if another one has signed out, even while this one was asleep or on another site. Call it before signing in. */
export async function followSignOuts(): Promise<void> {
  const latest = (): string => localStorage.getItem(SIGNED_OUT_KEY) ?? "";
  const known = latest();
  if ((sessionStorage.getItem(SIGNED_OUT_KEY) ?? known) !== known) {
    const atProvider = await takeSessionAtProvider().catch(() => undefined);
    forgetTokens();
    atProvider?.revoke().catch((error: unknown) => reportProblem(messageOf(error)));
  }
  session.subscribe(() => session.get() && sessionStorage.setItem(SIGNED_OUT_KEY, known));
  for (const type of ["storage", "pageshow"])
    addEventListener(type, () => {
      if (latest() === known) return;
      // The pages close first, so that no form with unsaved text can hold up the reload.
      session.set(undefined);
      setTimeout(() => location.reload());
    });
}

async function takeSessionAtProvider() {
  const { oidc } = await config;
  return oidc === null ? undefined : (await import("./oidc.ts")).takeProviderSession(oidc);
}

function forgetTokens(): void {
  for (const key of Object.keys(sessionStorage)) if (key.startsWith("weir.")) sessionStorage.removeItem(key);
}

/** Shows on the sign-in page, once, that the last sign-out did not reach the provider. */
export function reportIncompleteSignOut(): void {
  const problem = sessionStorage.getItem(PROBLEM_KEY);
  if (problem === null) return;
  sessionStorage.removeItem(PROBLEM_KEY);
  reportProblem(problem);
}

function reportProblem(problem: string): void {
  signInError.set(
    `You are signed out of Weir, but your identity provider did not confirm it. Sign out there too. (${problem})`,
  );
}
