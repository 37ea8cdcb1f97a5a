import { createHmac, generateKeyPairSync, type KeyObject } from "node:crypto";
import { Code, ConnectError } from "@connectrpc/connect";
import { SignJWT, UnsecuredJWT } from "jose";
import { afterEach, describe, expect, it, vi } from "vitest";
import { DEFAULT_SCOPE_CLAIMS } from "#core/scope-claims.ts";
import { type JwtKeySource } from "#runtime/config.ts";
import { type Logger } from "#runtime/log.ts";
import { reasonOf } from "../rpc/errors.ts";
import { type Authorize, createAuthorize, denyViewer } from "./auth.ts";
import { createJwtAuthenticate, type JwtOptions } from "./jwt.ts";
import { createTokenKeys } from "./token-keys.ts";

const NOW = Date.UTC(2026, 10, 30);
const SECRET = "a secret of the tests, sixty-four bytes long, and of no other use";
const RSA = generateKeyPairSync("rsa", { modulusLength: 2048 });
const EC = { ES256: "prime256v1", ES384: "secp384r1", ES512: "secp521r1" } as const;
const ED = generateKeyPairSync("ed25519");

function pemOf(key: KeyObject): string {
  return key.export({ type: "spki", format: "pem" }) as string;
}

type Options = Partial<JwtOptions & { readonly key: JwtKeySource }>;

function authorizeWith({
  algorithm = "HS256",
  key: source = { kind: "secret", secret: SECRET },
  ...options
}: Options = {}): Authorize {
  return createAuthorize(
    createJwtAuthenticate({
      algorithm,
      keys: createTokenKeys({ source, algorithm, log: {} as Logger }),
      issuer: undefined,
      audiences: undefined,
      scopeClaims: DEFAULT_SCOPE_CLAIMS,
      leewayMs: 30_000,
      now: () => NOW,
      ...options,
    }),
  );
}

type Claims = Record<string, unknown>;

/** `exp` is in epoch seconds. */
const GOOD: Claims = { sub: "alice", scope: "events.write events.read", exp: NOW / 1000 + 60 };

function sign(
  claims: Claims,
  alg = "HS256",
  key: KeyObject | Uint8Array = Buffer.from(SECRET),
  header = {},
): Promise<string> {
  return new SignJWT(claims).setProtectedHeader({ alg, ...header }).sign(key);
}

/** A token with exactly these parts, signed with HMAC-SHA-256. */
function forge(header: Claims, claims: Claims | string, secret: string): string {
  const parts = [header, claims].map((part) =>
    Buffer.from(typeof part === "string" ? part : JSON.stringify(part)).toString("base64url"),
  );
  const signature = createHmac("sha256", secret).update(parts.join(".")).digest("base64url");
  return [...parts, signature].join(".");
}

function without(claims: Claims, name: string): Claims {
  return Object.fromEntries(Object.entries(claims).filter(([each]) => each !== name));
}

async function rejectionOf(
  authorization: Promise<unknown>,
): Promise<{ code: string; reason: unknown; message: string }> {
  const error: unknown = await authorization.catch((caught: unknown) => caught);
  if (!(error instanceof ConnectError)) throw new Error(`Not rejected: ${JSON.stringify(error)}`);
  return { code: Code[error.code], reason: reasonOf(error), message: error.rawMessage };
}

describe("a valid token", () => {
  it.each(["HS256", "HS384", "HS512"])("is accepted in %s", async (algorithm) => {
    const token = await sign(GOOD, algorithm);
    const authorization = await authorizeWith({ algorithm })(`Bearer ${token}`, "events.write");
    expect(authorization).toEqual({
      principal: "alice",
      scopes: new Set(["events.write", "events.read"]),
      expiresAt: NOW + 60_000 + 30_000,
    });
  });

  it.each([
    ["RS256", RSA],
    ["RS384", RSA],
    ["RS512", RSA],
    ["EdDSA", ED],
    ...Object.entries(EC).map(
      ([alg, namedCurve]) => [alg, generateKeyPairSync("ec", { namedCurve })] as const,
    ),
  ] as const)("is accepted in %s", async (algorithm, { publicKey, privateKey }) => {
    const key = { kind: "publicKey", pem: pemOf(publicKey) } as const;
    const token = await sign(GOOD, algorithm, privateKey);
    const authorization = await authorizeWith({ algorithm, key })(`bearer  ${token}`, "events.read");
    expect(authorization).toMatchObject({ principal: "alice" });
  });

  it.each([
    ["has an exp within the leeway", { ...GOOD, exp: NOW / 1000 - 29 }],
    ["has an nbf within the leeway", { ...GOOD, nbf: NOW / 1000 + 29 }],
    ["names the audience among others", { ...GOOD, aud: ["other", "weir"] }],
    ["names an issuer although none is required", { ...GOOD, iss: "someone" }],
  ])("is accepted if it %s", async (_, claims) => {
    const audiences = "aud" in claims ? ["api://weir", "weir"] : undefined;
    const authorize = authorizeWith({ audiences });
    expect(await authorize(`Bearer ${await sign(claims)}`, "events.write")).toMatchObject({
      principal: "alice",
    });
  });
});

describe("an invalid token", () => {
  const header = { alg: "HS256" };
  const rsaPem = pemOf(RSA.publicKey);
  const rsaKey = { algorithm: "RS256", key: { kind: "publicKey", pem: rsaPem } } as const;
  const attacker = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const jwk = attacker.publicKey.export({ format: "jwk" });

  it.each<[name: string, token: () => string | Promise<string>, reason: string, options?: Options]>([
    ["is not a JWT", () => "secret", "TOKEN_INVALID"],
    ["has two parts", () => "e30.e30", "TOKEN_INVALID"],
    ["has five parts, like a JWE", () => "e30.e30.e30.e30.e30", "TOKEN_INVALID"],
    ["is not JSON", () => "bm8.bm8.bm8", "TOKEN_INVALID"],
    ["has alg none and no signature", () => new UnsecuredJWT(GOOD).encode(), "TOKEN_INVALID"],
    ["has alg none and a signature", () => forge({ alg: "none" }, GOOD, SECRET), "TOKEN_INVALID"],
    ["has alg nOnE", () => forge({ alg: "nOnE" }, GOOD, SECRET), "TOKEN_INVALID"],
    ["has no alg", () => forge({}, GOOD, SECRET), "TOKEN_INVALID"],
    ["is signed with the public key as a secret", () => forge(header, GOOD, rsaPem), "TOKEN_INVALID", rsaKey],
    [
      "is signed with the trimmed public key",
      () => forge(header, GOOD, rsaPem.trim()),
      "TOKEN_INVALID",
      rsaKey,
    ],
    ["says RS256 over an HMAC", () => forge({ alg: "RS256" }, GOOD, rsaPem), "TOKEN_INVALID", rsaKey],
    [
      "brings its own key (jwk)",
      () => sign(GOOD, "RS256", attacker.privateKey, { jwk }),
      "TOKEN_INVALID",
      rsaKey,
    ],
    ["is signed by another key", () => sign(GOOD, "RS256", attacker.privateKey), "TOKEN_INVALID", rsaKey],
    ["has another algorithm of the same family", () => sign(GOOD, "HS512"), "TOKEN_INVALID"],
    ["has another algorithm, PS256", () => sign(GOOD, "PS256", RSA.privateKey), "TOKEN_INVALID", rsaKey],
    ["is signed with another secret", () => sign(GOOD, "HS256", Buffer.from(`${SECRET}.`)), "TOKEN_INVALID"],
    ["has an unknown crit", () => forge({ ...header, crit: ["x"], x: 1 }, GOOD, SECRET), "TOKEN_INVALID"],
    [
      "has a crit that names a missing header",
      () => forge({ ...header, crit: ["exp"] }, GOOD, SECRET),
      "TOKEN_INVALID",
    ],
    [
      "is unencoded (b64)",
      () => forge({ ...header, crit: ["b64"], b64: false }, GOOD, SECRET),
      "TOKEN_INVALID",
    ],
    ["is longer than 32 KiB", () => sign({ ...GOOD, more: "x".repeat(24_576) }), "TOKEN_INVALID"],
    ["has no exp", () => sign(without(GOOD, "exp")), "TOKEN_INVALID"],
    ["has a string as exp", () => forge(header, { ...GOOD, exp: "2099-01-01" }, SECRET), "TOKEN_INVALID"],
    ["never expires", () => forge(header, '{"sub":"alice","exp":1e400}', SECRET), "TOKEN_INVALID"],
    ["has expired beyond the leeway", () => sign({ ...GOOD, exp: NOW / 1000 - 31 }), "TOKEN_EXPIRED"],
    ["is not yet valid", () => sign({ ...GOOD, nbf: NOW / 1000 + 31 }), "TOKEN_INVALID"],
    ["has no sub", () => sign(without(GOOD, "sub")), "TOKEN_INVALID"],
    ["has an empty sub", () => sign({ ...GOOD, sub: "" }), "TOKEN_INVALID"],
    ["has a number as sub", () => forge(header, { ...GOOD, sub: 7 }, SECRET), "TOKEN_INVALID"],
    ["has a line break in its sub", () => sign({ ...GOOD, sub: "alice\nbob" }), "TOKEN_INVALID"],
    ["has a lone surrogate in its sub", () => sign({ ...GOOD, sub: "alice\ud800" }), "TOKEN_INVALID"],
    ["has the sub of Weir's own events", () => sign({ ...GOOD, sub: "weir:system" }), "TOKEN_INVALID"],
    ["has a sub of 257 bytes", () => sign({ ...GOOD, sub: "é".repeat(128) + "x" }), "TOKEN_INVALID"],
    ["has another issuer", () => sign({ ...GOOD, iss: "other" }), "TOKEN_INVALID", { issuer: "weir" }],
    ["has no issuer", () => sign(GOOD), "TOKEN_INVALID", { issuer: "weir" }],
    ["has another audience", () => sign({ ...GOOD, aud: "other" }), "TOKEN_INVALID", { audiences: ["weir"] }],
    ["has an audience, and the server has none", () => sign({ ...GOOD, aud: "other" }), "TOKEN_INVALID"],
    ["has no audience", () => sign(GOOD), "TOKEN_INVALID", { audiences: ["weir"] }],
  ])("that %s is rejected", async (_, token, reason, options) => {
    const authorization = authorizeWith(options)(`Bearer ${await token()}`, "events.write");
    expect(await rejectionOf(authorization)).toMatchObject({ code: "Unauthenticated", reason });
  });

  it("that was altered is rejected", async () => {
    const [head, , signature] = (await sign(GOOD)).split(".");
    const claims = Buffer.from(JSON.stringify({ ...GOOD, sub: "root" })).toString("base64url");
    const authorization = authorizeWith()(`Bearer ${[head, claims, signature].join(".")}`, "events.write");
    expect(await rejectionOf(authorization)).toMatchObject({ reason: "TOKEN_INVALID" });
  });

  it.each([null, undefined, ""])("that is missing (%j) is TOKEN_MISSING", async (header) => {
    const rejection = await rejectionOf(authorizeWith()(header, "events.write"));
    expect(rejection).toMatchObject({ code: "Unauthenticated", reason: "TOKEN_MISSING" });
  });

  it.each(["Basic YWxpY2U6c2VjcmV0", "Bearer", "Bearer a b"])(
    "in the header %j is rejected",
    async (header) => {
      expect(await rejectionOf(authorizeWith()(header, "events.write"))).toMatchObject({
        reason: "TOKEN_INVALID",
      });
    },
  );

  it("is never echoed in the error", async () => {
    const token = await sign({ ...GOOD, sub: "" });
    const { message } = await rejectionOf(authorizeWith()(`Bearer ${token}`, "events.write"));
    expect(message).not.toContain(token.split(".")[1]);
  });
});

describe("a scope", () => {
  it.each([
    ["events.write", "events.write", true],
    ["events.read events.write", "events.write", true],
    ["events.read", "events.write", false],
    ["events.write.more", "events.write", false],
    ["EVENTS.WRITE", "events.write", false],
    ["admin.write", "admin.read", true],
    ["admin.read", "admin.write", false],
    ["admin.write", "events.read", false],
    ["deliveries.pull:orders", "deliveries.pull", true],
    ["deliveries.pull:orders", "subscriptions.read", false],
    ["deliveries.pull: deliveries.pull:* deliveries.pull:Orders", "deliveries.pull", false],
    ["events.read:orders", "events.write", false],
    ["", "events.read", false],
    [undefined, "events.read", false],
    [["events.read"], "events.read", true],
  ] as const)("%j for %s: %j", async (granted, needed, ok) => {
    const token = await sign({ ...GOOD, scope: granted });
    const authorization = authorizeWith()(`Bearer ${token}`, needed, { narrowScope: true });
    const rejected = {
      code: "PermissionDenied",
      reason: "SCOPE_MISSING",
      message: `The token lacks the scope ${needed}, which this call needs.`,
    };
    expect(await (ok ? authorization : rejectionOf(authorization))).toMatchObject(
      ok ? { principal: "alice" } : rejected,
    );
  });
});

describe("a cached token", () => {
  afterEach(() => void vi.useRealTimers());

  it("is rejected once it has expired", async () => {
    let now = NOW;
    const authorize = authorizeWith({ now: () => now });
    const header = `Bearer ${await sign({ ...GOOD, exp: NOW / 1000 + 10 })}`;
    expect(await authorize(header, "events.write")).toMatchObject({ principal: "alice" });
    now += 39_000;
    expect(await authorize(header, "events.write")).toMatchObject({ principal: "alice" });
    now += 1_001;
    expect(await rejectionOf(authorize(header, "events.write"))).toMatchObject({ reason: "TOKEN_EXPIRED" });
  });

  it("is verified again after a minute, even if the wall clock was set back", async () => {
    vi.useFakeTimers({ toFake: ["performance"] });
    let [now, verified] = [NOW, 0];
    const find = (): Uint8Array => {
      verified += 1;
      return Buffer.from(SECRET);
    };
    const authorize = authorizeWith({ keys: { find }, now: () => now });
    const header = `Bearer ${await sign({ ...GOOD, exp: NOW / 1000 + 3600 })}`;
    await authorize(header, "events.write");
    now -= 3_600_000;
    vi.advanceTimersByTime(59_000);
    await authorize(header, "events.write");
    expect(verified).toBe(1);
    vi.advanceTimersByTime(1_000);
    await authorize(header, "events.write");
    expect(verified).toBe(2);
  });

  it("keeps only its own scopes", async () => {
    const authorize = authorizeWith();
    const header = `Bearer ${await sign({ ...GOOD, scope: "events.read" })}`;
    expect(await authorize(header, "events.read")).toMatchObject({ principal: "alice" });
    expect(await rejectionOf(authorize(header, "events.write"))).toMatchObject({ reason: "SCOPE_MISSING" });
  });
});

describe("an unusable key fails startup", () => {
  const small = generateKeyPairSync("rsa", { modulusLength: 1024 });
  const secret = (text: string) => ({ kind: "secret", secret: text }) as const;
  const pem = (text: string) => ({ kind: "publicKey", pem: text }) as const;

  it.each<[name: string, algorithm: string, key: JwtKeySource, line: string]>([
    ["31 bytes", "HS256", secret("x".repeat(31)), "must be at least 32 bytes, but has 31"],
    ["a secret for RS256", "RS256", secret(SECRET), "A shared secret cannot verify RS256"],
    ["a public key for HS256", "HS256", pem(pemOf(RSA.publicKey)), "does not match HS256"],
    [
      "an RSA key of 1024 bits",
      "RS256",
      pem(pemOf(small.publicKey)),
      "needs an RSA key of at least 2048 bits",
    ],
    ["an RSA key for ES256", "ES256", pem(pemOf(RSA.publicKey)), "needs an EC key on the curve prime256v1"],
    [
      "an EC key on another curve",
      "ES384",
      pem(pemOf(generateKeyPairSync("ec", { namedCurve: EC.ES256 }).publicKey)),
      "secp384r1",
    ],
    ["an Ed448 key", "EdDSA", pem(pemOf(generateKeyPairSync("ed448").publicKey)), "needs an Ed25519 key"],
    [
      "a private key",
      "EdDSA",
      pem(ED.privateKey.export({ type: "pkcs8", format: "pem" }) as string),
      "is a private key",
    ],
    [
      "nonsense",
      "EdDSA",
      pem("-----BEGIN PUBLIC KEY-----\nnonsense\n-----END PUBLIC KEY-----"),
      "is not a public key",
    ],
    ["a key set for HS256", "HS256", { kind: "jwks", url: "http://127.0.0.1:1/" }, "its keys are public"],
  ])("%s", (_, algorithm, key, line) => {
    expect(() => authorizeWith({ algorithm, key })).toThrow(line);
  });
});

describe("narrow scopes", () => {
  it.each(["events.write", "events.read", "deliveries.pull"] as const)(
    "admits a narrow %s only to a call with that scope that opts in",
    async (scope) => {
      const authorize = authorizeWith();
      const header = `Bearer ${await sign({ ...GOOD, scope: `${scope}:a ${scope}:* admin.read:a` })}`;
      expect(denyViewer(await authorize(header, scope, { narrowScope: true })).scopes).toEqual(
        new Set([`${scope}:a`]),
      );
      await expect(authorize(header, scope)).rejects.toThrow(
        `It has only narrow scopes that begin with "${scope}:".`,
      );
      await expect(authorize(header, "admin.read", { narrowScope: true })).rejects.toThrow("lacks the scope");
    },
  );
});
