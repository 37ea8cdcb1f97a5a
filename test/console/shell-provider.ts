import { createHash, randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { type AddressInfo } from "node:net";
import { text } from "node:stream/consumers";

/** An OpenID Connect provider on loopback that signs in everybody, and enforces PKCE. */
export interface Provider extends AsyncDisposable {
  readonly issuer: string;
  /** The refresh tokens that have been issued and not revoked. */
  readonly refreshTokens: Set<string>;
  /** The ID tokens of the sessions that have not been ended. */
  readonly sessions: Set<string>;
  /** How it treats a sign-out: it can lack the endpoints, or fail to revoke. */
  signOut: "offered" | "absent" | "failing";
}

/** Starts a provider whose access tokens come from `issueToken`. */
export async function startProvider(issueToken: () => Promise<string>): Promise<Provider> {
  const challenges = new Map<string, string | null>();

  async function handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { pathname, searchParams } = new URL(request.url ?? "/", issuer);
    const json = (status: number, body: object): void => {
      response
        .writeHead(status, { "content-type": "application/json", "access-control-allow-origin": "*" })
        .end(JSON.stringify(body));
    };
    if (pathname === "/authorize") {
      const code = randomUUID();
      challenges.set(code, searchParams.get("code_challenge"));
      const query = new URLSearchParams({ code, state: searchParams.get("state") ?? "" });
      response
        .writeHead(302, { location: `${String(searchParams.get("redirect_uri"))}?${String(query)}` })
        .end();
    } else if (pathname === "/token") {
      const form = new URLSearchParams(await text(request));
      const proof = createHash("sha256")
        .update(form.get("code_verifier") ?? "")
        .digest("base64url");
      if (challenges.get(form.get("code") ?? "") !== proof) json(400, { error: "invalid_grant" });
      else {
        const [token, refresh_token] = [await issueToken(), randomUUID()];
        provider.sessions.add(token);
        provider.refreshTokens.add(refresh_token);
        json(200, {
          access_token: token,
          id_token: token,
          token_type: "Bearer",
          expires_in: 3600,
          refresh_token,
        });
      }
    } else if (pathname === "/revoke") {
      const token = new URLSearchParams(await text(request)).get("token") ?? "";
      if (provider.signOut === "offered" && provider.refreshTokens.delete(token)) json(200, {});
      else json(503, { error: "temporarily_unavailable" });
    } else if (pathname === "/logout") {
      provider.sessions.delete(searchParams.get("id_token_hint") ?? "");
      response.writeHead(302, { location: String(searchParams.get("post_logout_redirect_uri")) }).end();
    } else {
      const signOut = { revocation_endpoint: `${issuer}/revoke`, end_session_endpoint: `${issuer}/logout` };
      json(200, {
        issuer,
        authorization_endpoint: `${issuer}/authorize`,
        token_endpoint: `${issuer}/token`,
        ...(provider.signOut !== "absent" && signOut),
      });
    }
  }

  const server = createServer((request, response) => void handle(request, response));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const issuer = `http://127.0.0.1:${String((server.address() as AddressInfo).port)}`;
  const provider: Provider = {
    issuer,
    refreshTokens: new Set(),
    sessions: new Set(),
    signOut: "offered",
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      await server[Symbol.asyncDispose]();
    },
  };
  return provider;
}
