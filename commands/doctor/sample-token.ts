import { decodeJwt, decodeProtectedHeader } from "jose";

import { type Config } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";

import { createJwtAuthenticate } from "../../server/auth/jwt.ts";
import { SCOPES } from "../../server/auth/scopes.ts";
import { type TokenKeys } from "../../server/auth/token-keys.ts";
import { type Failure } from "../../server/rpc/errors.ts";

const check = "Sample token";
/** How deeply nested a claim may be for its name to be suggested. */
const MAX_DEPTH = 4;

/** Verifies a token as the server would and lists its scopes. The finding shows single claims, but never the token. */
export async function checkSampleToken(
  jwt: Config["jwt"],
  keys: TokenKeys,
  token: string | undefined,
): Promise<Finding> {
  if (token === undefined) {
    const remedy = "Set WEIR_TOKEN to an access token from your issuer, and check again.";
    return { check, status: "note", message: "No token was checked.", remedy };
  }
  if (/^Bearer\s/i.test(token)) {
    const remedy = 'Remove "Bearer" from WEIR_TOKEN, so that it holds only the token.';
    return { check, status: "problem", message: 'It starts with "Bearer".', remedy };
  }
  const result = await createJwtAuthenticate({ ...jwt, keys })(`Bearer ${token}`);
  if ("reason" in result) {
    if (result.reason !== "KEYS_UNAVAILABLE")
      return { check, status: "problem", message: result.message, remedy: remedyFor(result, token, jwt) };
    const remedy = "Fix the problem with the token keys, and check again.";
    return { check, status: "problem", message: "It cannot be verified without the issuer's keys.", remedy };
  }
  const { principal, scopes } = result;
  if (scopes.size > 0) {
    const message = `It is valid for ${principal}, with the scopes ${[...scopes].join(" ")}.`;
    return { check, status: "ok", message };
  }
  return {
    check,
    status: "problem",
    message: `It is valid, but has none of Weir's scopes in ${jwt.scopeClaims.names.join(" or ")}.`,
    remedy:
      suggestScopeSettings(decodeJwt(token), []) ??
      "Have the issuer grant scopes such as events.write: see docs/operating/authentication.md.",
  };
}

function remedyFor({ reason, metadata }: Failure, token: string, { algorithm }: Config["jwt"]): string {
  const claim = metadata?.["claim"];
  if (reason === "TOKEN_EXPIRED" || claim === "nbf")
    return "Use a new token. If it is new, check this machine's clock.";
  if (claim === "iss" || claim === "aud") {
    const setting = claim === "iss" ? "WEIR_JWT_ISSUER" : "WEIR_JWT_AUDIENCE";
    const value = decodeJwt(token)[claim];
    return value === undefined
      ? `Have the issuer add that claim, or unset ${setting}${claim === "aud" ? " and set WEIR_JWT_ANY_AUDIENCE=true" : ""}.`
      : `Its ${claim} is ${JSON.stringify(value)}. Request a token that matches ${setting}, or correct that setting.`;
  }
  const signedWith = algorithmOf(token);
  return signedWith !== undefined && signedWith !== algorithm
    ? `It is signed with ${signedWith}, and WEIR_JWT_ALGORITHM is ${algorithm}. Make them match.`
    : "Use a signed JWT access token from the configured issuer: see docs/operating/authentication.md.";
}

function algorithmOf(token: string): string | undefined {
  try {
    return decodeProtectedHeader(token).alg;
  } catch {
    return undefined;
  }
}

/** Looks for Weir's scopes in any claim and with any prefix, and names the settings that would read them. */
function suggestScopeSettings(claim: unknown, path: readonly string[]): string | undefined {
  if (typeof claim === "string" || Array.isArray(claim)) {
    const values: readonly unknown[] = typeof claim === "string" ? claim.split(" ") : claim;
    for (const value of values.filter((each) => typeof each === "string")) {
      const scope = SCOPES.find((each) => value.endsWith(each));
      if (scope === undefined) continue;
      const prefix = value.slice(0, -scope.length);
      return `Set WEIR_JWT_SCOPE_CLAIMS=${path.join(".")} and ${prefix === "" ? "no WEIR_JWT_SCOPE_PREFIX" : `WEIR_JWT_SCOPE_PREFIX=${prefix}`}, provided that users cannot edit that claim.`;
    }
  } else if (typeof claim === "object" && claim !== null && path.length < MAX_DEPTH) {
    for (const [name, child] of Object.entries(claim)) {
      const suggestion = suggestScopeSettings(child, [...path, name]);
      if (suggestion !== undefined) return suggestion;
    }
  }
  return undefined;
}
