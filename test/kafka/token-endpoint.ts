import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { UnsecuredJWT } from "jose";

/** An OAuth token endpoint on loopback. Its one client is "weir", with the secret "s3cret:+". */
export interface TokenEndpoint extends AsyncDisposable {
  /** The settings that log in through it. */
  readonly env: Readonly<Record<string, string>>;
  /** The form of each request that was granted a token. */
  readonly granted: readonly Readonly<Record<string, string>>[];
}

/** Starts an endpoint that issues unsigned tokens. With a negative lifetime they have already expired. */
export async function startTokenEndpoint(lifetimeS: number): Promise<TokenEndpoint> {
  const granted: Record<string, string>[] = [];
  const server = createServer((request, response) => {
    void text(request).then((form) => {
      if (request.headers.authorization !== `Basic ${btoa("weir:s3cret%3A%2B")}`)
        return response.writeHead(401).end(JSON.stringify({ error: "invalid_client" }));
      granted.push(Object.fromEntries(new URLSearchParams(form)));
      const token = new UnsecuredJWT({ sub: "weir", exp: Date.now() / 1_000 + lifetimeS }).encode();
      return response.end(
        JSON.stringify({ access_token: token, token_type: "Bearer", expires_in: lifetimeS }),
      );
    });
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  return {
    env: {
      WEIR_KAFKA_SASL_MECHANISM: "oauthbearer",
      WEIR_KAFKA_OAUTH_TOKEN_URL: `http://127.0.0.1:${(server.address() as AddressInfo).port}/token`,
      WEIR_KAFKA_OAUTH_CLIENT_ID: "weir",
      WEIR_KAFKA_OAUTH_CLIENT_SECRET: "s3cret:+",
    },
    granted,
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      await server[Symbol.asyncDispose]();
    },
  };
}
