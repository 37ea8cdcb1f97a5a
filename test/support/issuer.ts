import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo } from "node:net";
import { exportJWK, generateKeyPair, SignJWT } from "jose";

type Claims = Readonly<Record<string, unknown>>;

/** An OpenID Connect issuer on loopback that serves its metadata and one RS256 key. */
export interface Issuer extends AsyncDisposable {
  readonly url: string;
  /** The settings with which Weir discovers the key and requires the audience "weir". */
  readonly env: Readonly<Record<string, string>>;
  /** Overrides fields of the metadata. */
  metadata: Claims;
  /** How far the Date header of its responses is ahead, in milliseconds. */
  clockOffsetMs: number;
  /** Signs a token for alice and the audience "weir" that lasts an hour, unless the claims say otherwise. */
  token(claims?: Claims): Promise<string>;
}

/** Starts an issuer whose URL ends with `path`. */
export async function startIssuer(path = "/realms/test"): Promise<Issuer> {
  const { publicKey, privateKey } = await generateKeyPair("RS256");
  const keys = [{ ...(await exportJWK(publicKey)), kid: "one", use: "sig" }];
  const server = createServer((request, response) => {
    const body = new Map<string | undefined, object>([
      ["/keys", { keys }],
      [
        `${path.replace(/\/$/, "")}/.well-known/openid-configuration`,
        { issuer: url, jwks_uri: new URL("/keys", url), ...issuer.metadata },
      ],
    ]).get(request.url);
    const date = new Date(Date.now() + issuer.clockOffsetMs).toUTCString();
    response.writeHead(body === undefined ? 404 : 200, { date }).end(JSON.stringify(body));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}${path}`;
  const issuer: Issuer = {
    url,
    env: {
      WEIR_JWT_ALGORITHM: "RS256",
      WEIR_JWT_SECRET: "",
      WEIR_JWT_ISSUER: url,
      WEIR_JWT_AUDIENCE: "weir",
    },
    metadata: {},
    clockOffsetMs: 0,
    token: (claims) =>
      new SignJWT({
        iss: url,
        aud: "weir",
        sub: "alice",
        exp: Math.floor(Date.now() / 1_000) + 3_600,
        ...claims,
      })
        .setProtectedHeader({ alg: "RS256", kid: "one" })
        .sign(privateKey),
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      await server[Symbol.asyncDispose]();
    },
  };
  return issuer;
}

/** Signs a token of 32 KiB, or a few bytes less. The padding is random, so header compression gains little. */
export async function longestToken(sign: (claims: Claims) => Promise<string>): Promise<string> {
  const room = Math.floor((32 * 1024 - (await sign({ padding: "" })).length) / 4) * 3;
  return sign({ padding: randomBytes(room).toString("base64url").slice(0, room) });
}
