import { base64Decode } from "@bufbuild/protobuf/wire";
import { Code, ConnectError } from "@connectrpc/connect";

/** The claims of a JWT. Weir accepts only a JWT that names its user in `sub`. */
export interface Claims {
  readonly sub: string;
  readonly [name: string]: unknown;
}

/** Reads a token's claims without verifying them. Returns undefined for any token but a JWT with a subject, such as an API key. */
export function claimsOf(token: string): Claims | undefined {
  const parts = token.split(".");
  if (parts.length !== 3) return undefined;
  try {
    const claims = JSON.parse(new TextDecoder().decode(base64Decode(parts[1]!))) as Claims;
    return typeof claims.sub === "string" ? claims : undefined;
  } catch {
    return undefined;
  }
}

/** Names the claims whose values differ, including those that only one side has. */
export function differingClaims(a: Claims, b: Claims): string[] {
  return Object.keys({ ...a, ...b }).filter((name) => JSON.stringify(a[name]) !== JSON.stringify(b[name]));
}

/** Throws an error that rejects an event if its expired token is a JWT, and the token that should replace it names another user. */
export function requireSameUser(expired: string, renewed: string): void {
  const [before, after] = [claimsOf(expired), claimsOf(renewed)];
  if (before === undefined || after === undefined || before.sub === after.sub) return;
  throw new ConnectError(
    "the event's token has expired, and the token function now returns another user's token. Read the user from the async context, or create a client for each user.",
    Code.Unauthenticated,
  );
}
