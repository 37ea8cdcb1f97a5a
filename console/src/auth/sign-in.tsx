import { use, useState } from "react";

import { config, type OidcConfig } from "../api/config.ts";
import { useStore } from "../lib/store.ts";
import logo from "../shell/logo.svg";
import { Button } from "../ui/button.tsx";
import { Dialog } from "../ui/dialog.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Checkbox, TextField } from "../ui/forms/fields.tsx";
import { signInError } from "./session.ts";
import { signOut } from "./sign-out.ts";
import { signIn } from "./token.ts";

/** The page for a visitor without a token. */
export function SignInPage() {
  return (
    <main className="sign-in">
      <title>Sign in · Weir</title>
      <div className="sign-in-card stack">
        <img src={logo} alt="" width={36} height={36} />
        <div>
          <h1>Sign in to Weir</h1>
          <p className="muted">See, follow and repair your events.</p>
        </div>
        <SignInForm method="signInByRedirect" />
      </div>
    </main>
  );
}

/** Asks for a new token on top of the current page, which keeps its state. */
export function SignInAgainDialog({ reason }: { readonly reason: string }) {
  return (
    <Dialog title="Sign in again" description="This page stays as you left it.">
      <Notice tone="warning">{reason}</Notice>
      <SignInForm method="signInByPopup" />
      <Button variant="ghost" onClick={signOut}>
        Sign out
      </Button>
    </Dialog>
  );
}

function SignInForm({ method }: { readonly method: "signInByRedirect" | "signInByPopup" }) {
  const { oidc } = use(config);
  const error = useStore(signInError);
  const [token, setToken] = useState("");
  const [remember, setRemember] = useState(false);
  const signInWithProvider = (provider: OidcConfig): void =>
    void import("./oidc.ts")
      .then((module) => module[method](provider))
      .catch((failure: Error) => signInError.set(`Sign-in failed: ${failure.message}`));
  return (
    <form
      className="stack"
      onSubmit={(event) => {
        event.preventDefault();
        void signIn(token, { remember });
      }}
    >
      {error !== undefined && <Notice tone="danger">{error}</Notice>}
      {oidc !== null && (
        <>
          <Button variant="primary" onClick={() => signInWithProvider(oidc)}>
            Continue with single sign-on
          </Button>
          <div className="divider">or</div>
        </>
      )}
      <TextField
        label="Access token"
        type="password"
        required
        mono
        value={token}
        onChange={(text) => {
          setToken(text);
          signInError.set(undefined);
        }}
        hint={
          <>
            An API key or a JWT. Ask your administrator for a key, or create the first one on the server with{" "}
            <code>weir keys create admin --local</code>. For a local installation, <code>weir token</code>{" "}
            prints a token (in a clone, <code>npm run token</code>).
          </>
        }
      />
      <Checkbox label="Remember on this device" checked={remember} onChange={setRemember} />
      <Button type="submit" variant={oidc === null ? "primary" : "default"}>
        Sign in
      </Button>
    </form>
  );
}
