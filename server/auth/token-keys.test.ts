import { once } from "node:events";
import { createServer, type RequestListener, type ServerResponse } from "node:http";
import { type AddressInfo } from "node:net";
import { exportJWK, generateKeyPair, type JWK, SignJWT } from "jose";
import { afterEach, describe, expect, it, vi } from "vitest";
import { DEFAULT_SCOPE_CLAIMS } from "#core/scope-claims.ts";
import { type Logger, type LogFields } from "#runtime/log.ts";
import { type Probe } from "#runtime/service.ts";
import { createJwtAuthenticate } from "./jwt.ts";
import { createTokenKeys } from "./token-keys.ts";

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

let stack = new AsyncDisposableStack();
afterEach(async () => {
  await stack.disposeAsync();
  stack = new AsyncDisposableStack();
});

interface Signer {
  readonly jwk: JWK;
  readonly token: (exp?: number) => Promise<string>;
}

const START = Date.UTC(2026, 10, 30);

async function createSigner(kid: string): Promise<Signer> {
  const { publicKey, privateKey } = await generateKeyPair("ES256", { extractable: true });
  const jwk = { ...(await exportJWK(publicKey)), kid, alg: "ES256", use: "sig" };
  let serial = 0;
  return {
    jwk,
    // Each token differs, so that none comes from the cache.
    token: () =>
      new SignJWT({ sub: "alice", scope: "events.read", jti: String((serial += 1)) })
        .setProtectedHeader({ alg: "ES256", kid })
        .setExpirationTime(START / 1000 + 30 * 24 * 3600)
        .sign(privateKey),
  };
}

/** An issuer whose response can be changed, and which counts its requests. */
async function createIssuer(): Promise<{
  url: string;
  keys: JWK[];
  respond: RequestListener | undefined;
  requests: number;
}> {
  const issuer = {
    url: "",
    keys: [] as JWK[],
    respond: undefined as RequestListener | undefined,
    requests: 0,
  };
  const server = createServer((request, response) => {
    issuer.requests += 1;
    if (issuer.respond !== undefined) issuer.respond(request, response);
    else response.end(JSON.stringify({ keys: issuer.keys }));
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  stack.defer(async () => {
    server.closeAllConnections();
    await new Promise((resolve) => server.close(resolve));
  });
  issuer.url = `http://127.0.0.1:${String((server.address() as AddressInfo).port)}/keys`;
  return issuer;
}

function createClock(url: string): {
  authorize: (signer: Signer) => Promise<string>;
  pass: (ms: number) => void;
  probe: Probe;
  lines: (readonly [level: "info" | "warn", message: string, fields: LogFields | undefined])[];
} {
  let now = START;
  const lines: ReturnType<typeof createClock>["lines"] = [];
  const keys = createTokenKeys({
    source: { kind: "jwks", url },
    algorithm: "ES256",
    log: {
      info: (message, fields) => void lines.push(["info", message, fields]),
      warn: (message, fields) => void lines.push(["warn", message, fields]),
    } as Logger,
    now: () => now,
  });
  const authenticate = createJwtAuthenticate({
    algorithm: "ES256",
    keys,
    issuer: undefined,
    audiences: undefined,
    scopeClaims: DEFAULT_SCOPE_CLAIMS,
    leewayMs: 30_000,
    now: () => now,
  });
  return {
    lines,
    probe: () => keys.probe?.(),
    pass: (ms) => (now += ms),
    async authorize(signer) {
      const result = await authenticate(`Bearer ${await signer.token()}`);
      return "reason" in result ? result.reason : result.principal;
    },
  };
}

describe("an issuer's key set", () => {
  it("is fetched once for concurrent tokens", async () => {
    const [signer, issuer] = [await createSigner("a"), await createIssuer()];
    issuer.keys = [signer.jwk];
    const { authorize } = createClock(issuer.url);
    expect(await Promise.all([authorize(signer), authorize(signer), authorize(signer)])).toEqual([
      "alice",
      "alice",
      "alice",
    ]);
    expect(await authorize(signer)).toBe("alice");
    expect(issuer.requests).toBe(1);
  });

  it("is fetched again for an unknown key, at most every 30 s", async () => {
    const [first, second, unknown] = [
      await createSigner("a"),
      await createSigner("b"),
      await createSigner("c"),
    ];
    const issuer = await createIssuer();
    issuer.keys = [first.jwk];
    const { authorize, pass } = createClock(issuer.url);
    expect(await authorize(first)).toBe("alice");
    issuer.keys = [first.jwk, second.jwk];
    expect(await authorize(second)).toBe("TOKEN_INVALID");
    pass(30_000);
    expect(await authorize(second)).toBe("alice");
    expect(issuer.requests).toBe(2);
    for (let i = 0; i < 5; i += 1) expect(await authorize(unknown)).toBe("TOKEN_INVALID");
    expect(issuer.requests).toBe(2);
  });

  it("does not call a token with a new key invalid while the issuer is unavailable", async () => {
    const [first, second, issuer] = [await createSigner("a"), await createSigner("b"), await createIssuer()];
    issuer.keys = [first.jwk];
    const { authorize, pass } = createClock(issuer.url);
    expect(await authorize(first)).toBe("alice");
    issuer.respond = (_, response) => response.writeHead(503).end();
    pass(30_000);
    expect(await authorize(second)).toBe("KEYS_UNAVAILABLE");
    // Also during the cooldown. The old key keeps working.
    expect(await authorize(second)).toBe("KEYS_UNAVAILABLE");
    expect(await authorize(first)).toBe("alice");
    expect(issuer.requests).toBe(2);
    issuer.respond = undefined;
    issuer.keys = [second.jwk];
    pass(30_000);
    expect(await authorize(second)).toBe("alice");
  });

  it("drops a revoked key when it is refreshed after nine minutes", async () => {
    const [first, second, issuer] = [await createSigner("a"), await createSigner("b"), await createIssuer()];
    issuer.keys = [first.jwk];
    const { authorize, pass } = createClock(issuer.url);
    expect(await authorize(first)).toBe("alice");
    issuer.keys = [second.jwk];
    pass(9 * MINUTE + 1);
    // The refresh does not delay the call that triggers it.
    expect(await authorize(first)).toBe("alice");
    await expect.poll(() => authorize(first)).toBe("TOKEN_INVALID");
    expect(await authorize(second)).toBe("alice");
  });

  it.each([10 * MINUTE + 1, 23 * HOUR])(
    "rejects a revoked key in the first call after %i ms without one",
    async (ms) => {
      const [first, second, issuer] = [
        await createSigner("a"),
        await createSigner("b"),
        await createIssuer(),
      ];
      issuer.keys = [first.jwk];
      const { authorize, pass } = createClock(issuer.url);
      expect(await authorize(first)).toBe("alice");
      // An outage that has long ended is no reason to trust the cached keys.
      issuer.respond = (_, response) => response.writeHead(503).end();
      pass(11 * MINUTE);
      expect(await authorize(first)).toBe("alice");
      issuer.respond = undefined;
      issuer.keys = [second.jwk];
      pass(ms);
      expect(await authorize(first)).toBe("TOKEN_INVALID");
    },
  );

  it("delays no further call once a fetch has failed, even if the next fetch hangs", async () => {
    const [signer, issuer] = [await createSigner("a"), await createIssuer()];
    issuer.keys = [signer.jwk];
    const { authorize, pass, lines } = createClock(issuer.url);
    expect(await authorize(signer)).toBe("alice");
    issuer.respond = (_, response) => response.writeHead(503).end();
    pass(HOUR);
    expect(await authorize(signer)).toBe("alice");
    const held = Promise.withResolvers<ServerResponse>();
    issuer.respond = (_, response) => held.resolve(response);
    pass(MINUTE);
    expect(await authorize(signer)).toBe("alice");
    // If the call had waited for the fetch to time out, this answer would come too late.
    (await held.promise).end(JSON.stringify({ keys: issuer.keys }));
    await expect.poll(() => lines.at(-1)![1]).toBe("The issuer's keys are available again");
  });

  it("stays in use for a day while the issuer is unavailable, and no longer", async () => {
    const [signer, issuer] = [await createSigner("a"), await createIssuer()];
    issuer.keys = [signer.jwk];
    const { authorize, pass } = createClock(issuer.url);
    expect(await authorize(signer)).toBe("alice");
    issuer.respond = (_, response) => response.writeHead(503).end();
    pass(23 * HOUR);
    expect(await authorize(signer)).toBe("alice");
    await expect.poll(() => issuer.requests).toBe(2);
    pass(HOUR + 1);
    expect(await authorize(signer)).toBe("KEYS_UNAVAILABLE");
    issuer.respond = undefined;
    pass(30_000);
    expect(await authorize(signer)).toBe("alice");
  });

  it.each([
    ["no key", () => []],
    ["only keys for another algorithm", ({ jwk }: Signer) => [{ ...jwk, alg: "ES384", crv: "P-384" }]],
    ["only encryption keys", ({ jwk }: Signer) => [{ ...jwk, use: "enc" }]],
  ])("stays in use if the issuer returns %s", async (_, keysOf) => {
    const [signer, issuer] = [await createSigner("a"), await createIssuer()];
    issuer.keys = [signer.jwk];
    const { authorize, pass, lines } = createClock(issuer.url);
    expect(await authorize(signer)).toBe("alice");
    issuer.keys = keysOf(signer);
    pass(11 * MINUTE);
    expect(await authorize(signer)).toBe("alice");
    const effect = "cached keys stay in use for up to a day";
    const fields = { url: issuer.url, reason: "has no key for ES256", effect };
    await expect.poll(() => lines).toEqual([["warn", "The issuer's keys are unavailable", fields]]);
    expect(await authorize(signer)).toBe("alice");
  });

  it.each<[name: string, respond: RequestListener]>([
    ["an error", (_, response) => response.writeHead(500).end()],
    ["a redirect", (_, response) => response.writeHead(302, { location: "http://127.0.0.1:1/" }).end()],
    ["no JSON", (_, response) => response.end("<html>")],
    ["no key set", (_, response) => response.end("[]")],
    ["an empty key set", (_, response) => response.end('{"keys":[]}')],
    [
      "more than 256 KiB",
      (_, response) => response.end(JSON.stringify({ keys: [], more: "x".repeat(300_000) })),
    ],
    ["nothing", (request) => request.socket.destroy()],
  ])("is KEYS_UNAVAILABLE while the issuer returns %s, and recovers with it", async (_, respond) => {
    const [signer, issuer] = [await createSigner("a"), await createIssuer()];
    issuer.keys = [signer.jwk];
    issuer.respond = respond;
    const { authorize, pass } = createClock(issuer.url);
    expect(await authorize(signer)).toBe("KEYS_UNAVAILABLE");
    issuer.respond = undefined;
    pass(1_000);
    expect(await authorize(signer)).toBe("alice");
  });

  it("logs each outage once, with its cause, and each recovery", async () => {
    const [signer, issuer] = [await createSigner("a"), await createIssuer()];
    issuer.keys = [signer.jwk];
    issuer.respond = (_, response) => response.writeHead(503).end();
    const { authorize, pass, lines } = createClock(issuer.url);
    const { url } = issuer;
    for (const _ of [1, 2]) {
      expect(await authorize(signer)).toBe("KEYS_UNAVAILABLE");
      pass(1_000);
    }
    issuer.respond = undefined;
    expect(await authorize(signer)).toBe("alice");
    issuer.respond = (request) => request.socket.destroy();
    pass(11 * MINUTE);
    expect(await authorize(signer)).toBe("alice");
    const [unavailable, back] = [
      "The issuer's keys are unavailable",
      "The issuer's keys are available again",
    ];
    const reasons = ["returned 503 instead of 200", expect.stringMatching(/^fetch failed: .+/) as string];
    const effects = ["no token can be verified", "cached keys stay in use for up to a day"];
    await expect
      .poll(() => lines)
      .toEqual([
        ["warn", unavailable, { url, reason: reasons[0], effect: effects[0] }],
        ["info", back, { url }],
        ["warn", unavailable, { url, reason: reasons[1], effect: effects[1] }],
      ]);
  });

  it("is fetched by the readiness probe only while there are no keys", async () => {
    const [signer, issuer] = [await createSigner("a"), await createIssuer()];
    issuer.keys = [signer.jwk];
    issuer.respond = (_, response) => response.writeHead(503).end();
    const { pass, probe } = createClock(issuer.url);
    expect(await probe()).toBe(
      `no token can be verified, because the keys at ${issuer.url} cannot be fetched: returned 503 instead of 200`,
    );
    issuer.respond = undefined;
    pass(1_000);
    expect(await probe()).toBeUndefined();
    issuer.respond = (_, response) => response.writeHead(503).end();
    pass(23 * HOUR);
    expect(await probe()).toBeUndefined();
    expect(issuer.requests).toBe(2);
  });

  it("recovers even if the wall clock is set back", async () => {
    vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 2 * HOUR });
    stack.defer(() => void vi.useRealTimers());
    const [signer, issuer] = [await createSigner("a"), await createIssuer()];
    issuer.keys = [signer.jwk];
    issuer.respond = (_, response) => response.writeHead(503).end();
    const source = { kind: "jwks", url: issuer.url } as const;
    const log = { info: () => undefined, warn: () => undefined } as unknown as Logger;
    const { probe } = createTokenKeys({ source, algorithm: "ES256", log });
    expect(await probe?.()).toContain("returned 503");
    issuer.respond = undefined;
    vi.useRealTimers();
    await expect.poll(() => probe?.(), { timeout: 10_000 }).toBeUndefined();
  });

  it("never uses a key with an algorithm other than the configured one", async () => {
    const issuer = await createIssuer();
    const { publicKey, privateKey } = await generateKeyPair("RS256", { extractable: true });
    issuer.keys = [{ ...(await exportJWK(publicKey)), kid: "a" }];
    const { authorize } = createClock(issuer.url);
    const token = (): Promise<string> =>
      new SignJWT({ sub: "mallory" })
        .setProtectedHeader({ alg: "RS256", kid: "a" })
        .setExpirationTime("1h")
        .sign(privateKey);
    expect(await authorize({ jwk: {}, token })).toBe("TOKEN_INVALID");
  });
});
