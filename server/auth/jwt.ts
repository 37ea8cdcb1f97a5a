import { hash } from "node:crypto";
import { Code } from "@connectrpc/connect";
import { errors, jwtVerify } from "jose";
import { WEIR_PRINCIPAL } from "#core/own-events.ts";
import { isKnownScope, readScopes, type ScopeClaims } from "#core/scope-claims.ts";
import { type Failure } from "../rpc/errors.ts";
import { type Authenticate, type Caller } from "./auth.ts";
import { createCallerCache } from "./caller-cache.ts";
import { KeysUnavailableError, type TokenKeys } from "./token-keys.ts";

/** How tokens are verified. */
export interface JwtOptions {
  /** The only accepted signature algorithm. */
  readonly algorithm: string;
  readonly keys: TokenKeys;
  /** The required `iss` claim. undefined skips the check. */
  readonly issuer: string | undefined;
  /** The `aud` claim must name one of these. If undefined, a token must have none (RFC 7519 section 4.1.3), unless `anyAudience` is set. */
  readonly audiences: readonly string[] | undefined;
  readonly anyAudience?: boolean;
  readonly scopeClaims: ScopeClaims;
  /** The allowed clock skew, in milliseconds. */
  readonly leewayMs: number;
  /** The clock, in epoch milliseconds. For tests. */
  readonly now?: () => number;
}

/** Enough for a token that lists several hundred groups. */
export const MAX_TOKEN_BYTES: number = 32 * 1024;
/** The principal is stored in a record header and in a database column. */
const MAX_PRINCIPAL_BYTES = 256;
/** The principals of API keys and of inbound sources, which no issuer may pose as. */
const RESERVED_PREFIXES = ["apiKeys/", "sources/"];

/**
 * Verified tokens are cached, because checking a signature costs far more than a lookup. The TTL limits how long a
 * revoked key keeps working.
 */
const CACHE_TTL_MS = 60_000;

/** Creates a token verifier that caches the tokens it has verified. */
export function createJwtAuthenticate(options: JwtOptions): Authenticate {
  const now = options.now ?? Date.now;
  const verify = createVerify(options, now);
  const cache = createCallerCache(CACHE_TTL_MS);

  return async (header) => {
    const token = bearerToken(header);
    if (typeof token !== "string") return token;
    const digest = hash("sha256", token, "base64");
    const known = cache.get(digest);
    if (known !== undefined && known.expiresAt > now()) return known;
    const verified = await verify(token);
    if (!("reason" in verified)) cache.set(digest, verified);
    return verified;
  };
}

function bearerToken(header: string | null | undefined): string | Failure {
  if (header === null || header === undefined || header === "") {
    return unauthenticated(
      "TOKEN_MISSING",
      "The request has no token. Send the header `Authorization: Bearer <token>`.",
    );
  }
  if (Buffer.byteLength(header) > "Bearer ".length + MAX_TOKEN_BYTES) {
    return unauthenticated(
      "TOKEN_INVALID",
      `The token is longer than ${MAX_TOKEN_BYTES} bytes. Have the issuer include fewer claims, such as groups.`,
    );
  }
  const token = /^Bearer +([\w-]+\.[\w-]+\.[\w-]+) *$/i.exec(header)?.[1];
  return (
    token ??
    unauthenticated(
      "TOKEN_INVALID",
      "The Authorization header must be `Bearer` followed by an API key or a signed JSON Web Token.",
    )
  );
}

function createVerify(options: JwtOptions, now: () => number): (token: string) => Promise<Caller | Failure> {
  const { algorithm, keys, issuer, audiences, anyAudience, scopeClaims, leewayMs } = options;
  const checks = {
    algorithms: [algorithm],
    requiredClaims: ["exp", "sub"],
    clockTolerance: leewayMs / 1000,
    ...(issuer !== undefined && { issuer }),
    ...(audiences !== undefined && { audience: [...audiences] }),
  };
  return async (token) => {
    try {
      const { payload } = await jwtVerify(token, keys.find, { ...checks, currentDate: new Date(now()) });
      if (audiences === undefined && anyAudience !== true && payload.aud !== undefined) {
        const message = "The token has the claim aud, and this server has no WEIR_JWT_AUDIENCE to match it.";
        return unauthenticated("TOKEN_INVALID", message, { claim: "aud" });
      }
      const { sub, exp } = payload as { sub?: unknown; exp: number };
      // 1e400 is valid JSON and parses as Infinity.
      if (!Number.isFinite(exp))
        return unauthenticated("TOKEN_INVALID", "The token's exp must be a finite number.", { claim: "exp" });
      if (
        typeof sub !== "string" ||
        !/^[^\p{Cc}\p{Cs}]+$/u.test(sub) ||
        Buffer.byteLength(sub) > MAX_PRINCIPAL_BYTES
      ) {
        return unauthenticated(
          "TOKEN_INVALID",
          `The token's sub must be a string of 1 to ${MAX_PRINCIPAL_BYTES} bytes without control characters or lone surrogates.`,
        );
      }
      if (sub === WEIR_PRINCIPAL) {
        const message = `The sub ${WEIR_PRINCIPAL} is reserved for Weir's own events. Use another subject.`;
        return unauthenticated("TOKEN_INVALID", message);
      }
      const reserved = RESERVED_PREFIXES.find((prefix) => sub.startsWith(prefix));
      if (reserved !== undefined) {
        const message = `A sub that begins with ${reserved} is reserved for Weir's own resources. Use another subject.`;
        return unauthenticated("TOKEN_INVALID", message);
      }
      const granted = readScopes(payload, scopeClaims);
      // Other values are dropped, so that the cache does not hold every token's groups.
      const scopes = new Set(granted.filter(isKnownScope));
      return { principal: sub, scopes, expiresAt: exp * 1000 + leewayMs };
    } catch (error) {
      return failureOfVerification(error);
    }
  };
}

function failureOfVerification(error: unknown): Failure {
  if (error instanceof KeysUnavailableError) {
    return {
      code: Code.Unavailable,
      reason: "KEYS_UNAVAILABLE",
      message: "Cannot verify the token, because the issuer's keys are unavailable. Retry later.",
      retryAfterMs: 5_000,
    };
  }
  if (error instanceof errors.JWTExpired)
    return unauthenticated("TOKEN_EXPIRED", "The token has expired. Get a new one.");
  if (error instanceof errors.JWTClaimValidationFailed) {
    const problem =
      error.reason === "missing"
        ? "is missing"
        : error.claim === "nbf"
          ? "is in the future"
          : "has an unexpected value";
    return unauthenticated("TOKEN_INVALID", `The token's claim ${error.claim} ${problem}.`, {
      claim: error.claim,
    });
  }
  if (error instanceof errors.JOSEAlgNotAllowed) {
    return unauthenticated(
      "TOKEN_INVALID",
      "The token is not signed with the algorithm that this server accepts.",
    );
  }
  if (error instanceof errors.JWSSignatureVerificationFailed || error instanceof errors.JWKSNoMatchingKey) {
    return unauthenticated(
      "TOKEN_INVALID",
      "The token's signature does not match any key of the configured issuer.",
    );
  }
  if (error instanceof errors.JWKSMultipleMatchingKeys) {
    return unauthenticated(
      "TOKEN_INVALID",
      "The issuer has several keys, so the token must have a kid header.",
    );
  }
  if (error instanceof errors.JOSEError) {
    return unauthenticated("TOKEN_INVALID", "The token is not a valid JSON Web Token.");
  }
  throw error;
}

function unauthenticated(
  reason: "TOKEN_MISSING" | "TOKEN_INVALID" | "TOKEN_EXPIRED",
  message: string,
  metadata?: Record<string, string>,
): Failure {
  return { code: Code.Unauthenticated, reason, message, ...(metadata && { metadata }) };
}
