import { createHash, randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { type AddressInfo } from "node:net";
import { text } from "node:stream/consumers";

/** An OpenID Connect provider on loopback that signs in everybody, and enforces PKCE. */
export interface Provider extends AsyncDisposable {
  readonly issuer: string;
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
        const token = await issueToken();
        json(200, { access_token: token, id_token: token, token_type: "Bearer", expires_in: 3600 });
      }
    } else {
      json(200, { issuer, authorization_endpoint: `${issuer}/authorize`, token_endpoint: `${issuer}/token` });
    }
  }

  const server = createServer((request, response) => void handle(request, response));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const issuer = `http://127.0.0.1:${String((server.address() as AddressInfo).port)}`;
  return {
    issuer,
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      await server[Symbol.asyncDispose]();
    },
  };
}
