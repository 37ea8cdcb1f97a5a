import { type DescMethod } from "@bufbuild/protobuf";
import { Code } from "@connectrpc/connect";
import { parseStoredFilter } from "#core/filter/parse.ts";
import { DEFAULT_TENANT_LIMITS, type TenantLimits } from "#core/tenants/limits.ts";
import { type FoundToken } from "#postgres/tenants/tokens.ts";
import {
  type AnyCaller,
  type Authenticate,
  type Caller,
  type CallerTenant,
  isViewer,
  type ViewerCaller,
} from "../auth/auth.ts";
import { createCallWatch, RECHECK_MS, type WatchedCall } from "../auth/call-watch.ts";
import { createCallerCache } from "../auth/caller-cache.ts";
import { type Scope } from "../auth/scopes.ts";
import { createSecret, digestOf, type NewSecret, secretReader } from "../auth/secrets.ts";
import { TENANT_HELD } from "../restores/check.ts";
import { type Failure } from "../rpc/errors.ts";
import { formatTokenName } from "#core/tenants/name.ts";
import { rejectIfLockedOut } from "./limiter.ts";
import { type LookUpToken, type ViewerKeys } from "./token-lookup.ts";
import { parseViewerSecret, VIEWER_PREFIX } from "./viewer-secret.ts";

/** Verifies tenant and viewer tokens. Whatever needs the database rejects with the look-up's error while it is unavailable. */
export interface TenantTokens {
  /** Identifies the bearers of these tokens, and passes every other header to `others`. */
  readonly authenticateOr: (others: Authenticate) => Authenticate<AnyCaller>;
  /** Keeps checking the token of a call until the call ends, and aborts the call if the token fails or its tenant is locked out. */
  readonly watch: (bearer: CallerTenant | ViewerCaller, method: DescMethod, call: WatchedCall) => void;
  /** Applies a change to a tenant or its tokens in this process at once. Other processes notice it by themselves. */
  readonly refresh: (tenant: string) => void;
}

/** Stands for a tenant's id in the limits, cursors and open calls that all viewers without a tenant share. It is not a valid id. */
export const NO_TENANT = "";

/** Lets secret scanners recognise a leaked token, and tells it from a JSON Web Token. */
const PREFIX = "weir_tt_";
/** Weir 0.12 and earlier gave this prefix to the secrets of tenants whose ids have special characters, and stored another hash for them. */
const SPECIAL_PREFIX = `${PREFIX}x`;
const secretIn = secretReader(PREFIX);
const viewerSecretIn = secretReader(VIEWER_PREFIX);

const READ_SCOPES = new Set<Scope>(["events.read", "subscriptions.read"]);
const WRITE_SCOPES = new Set<Scope>([...READ_SCOPES, "subscriptions.write", "deliveries.pull"]);

const UNKNOWN: Failure = {
  code: Code.Unauthenticated,
  reason: "TOKEN_INVALID",
  message: "The token is unknown. It may have expired or been deleted. Get a new one.",
};
const EXPIRED: Failure = {
  code: Code.Unauthenticated,
  reason: "TOKEN_EXPIRED",
  message: "The token has expired. Get a new one.",
};

/** Whether an Authorization header has the form of a tenant's or a viewer's. It says nothing about the token's validity. */
export function hasTenantToken(header: string | null | undefined): boolean {
  return (secretIn(header) ?? viewerSecretIn(header)) !== undefined;
}

/** Stands in for the operator's tokens on a server that accepts only tenants'. */
export const rejectOthers: Authenticate = async (header) => ({
  code: Code.Unauthenticated,
  reason: header ? "TOKEN_INVALID" : "TOKEN_MISSING",
  message: `This server accepts only tenant tokens and viewer tokens. Send the header \`Authorization: Bearer ${PREFIX}…\`.`,
});

/** Makes the secret of a new token, and the hash to store. */
export function generateSecret(): NewSecret {
  return createSecret(PREFIX);
}

function tokenDigestOf(secret: string): string {
  // No bearer token has a space, so none has this as its plain hash.
  return digestOf(secret.startsWith(SPECIAL_PREFIX) ? ` ${secret}` : secret);
}

/** Creates the verifier of a server. `defaults` are the limits of a tenant that has none of its own. */
export function createTenantTokens(
  lookUp: LookUpToken,
  viewerKeys: ViewerKeys,
  defaults: TenantLimits,
): TenantTokens {
  // An open call may meet an entry that is about to expire, so a deleted token works for at most twice this long.
  const cache = createCallerCache(RECHECK_MS);
  const calls = createCallWatch();
  let refreshes = 0;

  async function load(digest: string): Promise<Caller | Failure> {
    const before = refreshes;
    const found = await lookUp(digest);
    if (found === undefined) return UNKNOWN;
    if (found.isHeld) return TENANT_HELD;
    const caller = toCaller(found, defaults, () => verify(digest));
    // Otherwise it may have been read before the change.
    if (refreshes === before) cache.set(digest, caller);
    return caller;
  }

  async function verify(digest: string): Promise<Caller | Failure> {
    const caller = cache.get(digest) ?? (await load(digest));
    if ("reason" in caller) return caller;
    return caller.expiresAt > Date.now() ? caller : EXPIRED;
  }

  async function verifyViewer(secret: string): Promise<ViewerCaller | Failure> {
    const claims = parseViewerSecret(secret);
    if (claims === undefined) return UNKNOWN;
    // Before the look-up, so that a page that has slept for longer than the key lasts still renews its token.
    if (claims.expiresAt <= Date.now()) return EXPIRED;
    const found = await viewerKeys.find(claims.keyId);
    if (found === undefined || !claims.isSignedBy(found.key)) return UNKNOWN;
    if (found.isHeld) return TENANT_HELD;
    const filter = parseStoredFilter(claims.filter);
    if (!filter.ok || filter.value === undefined) return UNKNOWN;
    const { tenant } = found;
    return {
      principal: `viewers/${claims.nonce}`,
      expiresAt: claims.expiresAt,
      // The key decides, so that a tenant's key signs nothing beyond that tenant. Without types, nothing is visible.
      within: found.key.tenant === null ? { types: claims.types } : { tenant: found.key.tenant },
      filter: filter.value,
      share: { tenant: tenant?.id ?? NO_TENANT, filter: claims.filter },
      // A default of 0 does not lock out viewers without a tenant, because nothing could lift it for them.
      limits: tenant === null ? DEFAULT_TENANT_LIMITS : { ...defaults, ...tenant.limits },
      verify: () => verifyViewer(secret),
    };
  }

  return {
    authenticateOr: (others) => (header, access) => {
      const viewerSecret = viewerSecretIn(header);
      if (viewerSecret !== undefined) return verifyViewer(viewerSecret);
      const secret = secretIn(header);
      return secret === undefined ? others(header, access) : verify(tokenDigestOf(secret));
    },
    watch: (bearer, method, call) =>
      calls.watch("share" in bearer ? bearer.share.tenant : bearer.id, call, async () => {
        const caller = await bearer.verify();
        if (!("reason" in caller))
          rejectIfLockedOut((isViewer(caller) ? caller : caller.tenant!).limits, method);
        return caller;
      }),
    refresh(id) {
      refreshes += 1;
      cache.deleteWhere(({ tenant }) => tenant?.id === id);
      viewerKeys.forget();
      calls.recheck(id);
    },
  };
}

function toCaller(
  { token, tenant }: FoundToken,
  defaults: TenantLimits,
  verify: CallerTenant["verify"],
): Caller {
  return {
    principal: formatTokenName(token),
    scopes: token.readOnly ? READ_SCOPES : WRITE_SCOPES,
    expiresAt: Number(token.expiresAt / 1_000n),
    tenant: { ...tenant, limits: { ...defaults, ...tenant.limits }, readOnly: token.readOnly, verify },
  };
}
