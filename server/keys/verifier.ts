import { Code } from "@connectrpc/connect";
import { API_KEY_PREFIX, formatApiKeyName } from "#core/api-keys.ts";
import { type KeyRow, type LoadedKey } from "#postgres/keys/keys.ts";
import { weirCommand } from "#runtime/installation.ts";
import { type Logger } from "#runtime/log.ts";
import { type Service } from "#runtime/service.ts";
import { type Authenticate, type Caller } from "../auth/auth.ts";
import { createCallWatch, type WatchedCall } from "../auth/call-watch.ts";
import { createLastLoaded } from "../auth/last-loaded.ts";
import { type Access } from "../auth/scopes.ts";
import { digestOf, secretReader } from "../auth/secrets.ts";
import { KEY_HELD } from "../restores/check.ts";
import { type Failure } from "../rpc/errors.ts";
import { toAdminKey } from "./admin-key.ts";

/** Verifies API keys against a copy of all of them. Its service keeps the copy current. */
export interface KeyVerifier {
  readonly service: Service;
  /**
   * Identifies the bearers of keys, and passes every other header to `others`, or without those, rejects it. It rejects
   * with the ConnectError UNAVAILABLE if only the database could tell, and that is unavailable.
   */
  readonly authenticateOr: (others: Authenticate | undefined) => Authenticate;
  /** Keeps checking the key of a call until the call ends, and aborts the call if the key fails. */
  readonly watch: (key: KeyRow, access: Access, call: WatchedCall) => void;
  /** Applies a key's deletion in this process at once, sparing the call that made it. Others notice it by themselves. */
  readonly refresh: (id: string, except: WatchedCall | undefined) => Promise<void>;
  /** The readiness probe: reports why no key can be verified. */
  readonly probe: () => Promise<string | undefined>;
  /** How long ago the keys were loaded. Infinity if they never were. */
  readonly ageMs: () => number;
}

/** Options of {@link createKeyVerifier}. */
export interface KeyVerifierOptions {
  readonly load: () => Promise<readonly LoadedKey[]>;
  /** Told the hash of each key that is accepted, in hex. */
  readonly onUse: (digest: string) => void;
  /** Whether the server also accepts JSON Web Tokens. If not, it says how to create the first key. */
  readonly hasJwt: boolean;
  /** The value of WEIR_ADMIN_KEY. Verifying it needs no database, and a restore does not hold it. */
  readonly adminKey?: string | undefined;
  readonly log: Logger;
}

/** Says how to get in to an installation that has neither keys nor an identity provider. */
export const FIRST_KEY: string = `Create the first API key with \`${weirCommand("keys create admin --local")}\`, which needs WEIR_DATABASE_URL. Without a shell, set WEIR_ADMIN_KEY on the server.`;

const UNKNOWN: Failure = {
  code: Code.Unauthenticated,
  reason: "TOKEN_INVALID",
  message: "The API key is unknown. It may have been deleted, or belong to another installation.",
};
const EXPIRED: Failure = {
  code: Code.Unauthenticated,
  reason: "TOKEN_EXPIRED",
  message: "The API key has expired. Create a new one.",
};

/** Returns the key in an Authorization header, if the header has the form of one. */
const secretIn = secretReader(API_KEY_PREFIX);
const BEARER = /^Bearer +(\S+) *$/i;

/** Each key's caller, by its hash in hex. */
type Keys = ReadonlyMap<string, { readonly caller: Caller; readonly isHeld: boolean }>;

/** Creates the verifier of a server. */
export function createKeyVerifier({ load, onUse, hasJwt, adminKey, log }: KeyVerifierOptions): KeyVerifier {
  const admin =
    adminKey === undefined
      ? undefined
      : { digest: digestOf(adminKey), caller: toCaller(toAdminKey(adminKey)) };
  const needsStoredKey = !hasJwt && admin === undefined;
  const calls = createCallWatch();
  const keys = createLastLoaded<Keys>({
    name: "API keys",
    async load() {
      const rows = await load();
      if (rows.length === 0 && needsStoredKey && keys.last?.size !== 0)
        log.warn("Nobody can call this server, because there is no API key and no WEIR_JWT_ setting", {
          remedy: FIRST_KEY,
        });
      return new Map(rows.map(({ key, isHeld }) => [key.hash.toHex(), { caller: toCaller(key), isHeld }]));
    },
    onFailure: (error) =>
      log.warn("Cannot load the API keys", {
        effect: "those last loaded can only publish, for a day",
        error,
      }),
  });

  async function verify(digest: string, access: Access | undefined): Promise<Caller | Failure> {
    if (digest === admin?.digest) return admin.caller;
    const isPublishing = access === "events.write";
    // A key that is not in the copy may have been created a moment ago, on another server.
    const found = (isPublishing ? keys.last : keys.current)?.get(digest) ?? (await keys.reload()).get(digest);
    if (found === undefined) return keys.last?.size === 0 && needsStoredKey ? withoutKeys(UNKNOWN) : UNKNOWN;
    if (found.caller.expiresAt <= Date.now()) return EXPIRED;
    if (found.isHeld && !isPublishing) return KEY_HELD;
    onUse(digest);
    return found.caller;
  }

  const rejectOthers: Authenticate = async (header) => {
    const problem = header
      ? `The token is ${admin ? "neither WEIR_ADMIN_KEY nor" : "not"} an API key, and this server accepts no JSON Web Tokens, because it has no WEIR_JWT_ setting.`
      : "The request has no token.";
    const failure: Failure = {
      code: Code.Unauthenticated,
      reason: header ? "TOKEN_INVALID" : "TOKEN_MISSING",
      message: `${problem} Send an API key in the Authorization header, after "Bearer".`,
    };
    return keys.last?.size === 0 && admin === undefined ? withoutKeys(failure) : failure;
  };

  return {
    service: keys,
    authenticateOr:
      (others = rejectOthers) =>
      (header, access) => {
        // Comparing hashes takes a time that says nothing about the key.
        if (admin !== undefined && digestOf(BEARER.exec(header ?? "")?.[1] ?? "") === admin.digest)
          return Promise.resolve(admin.caller);
        const secret = secretIn(header);
        return secret === undefined ? others(header, access) : verify(digestOf(secret), access);
      },
    watch: (key, access, call) => calls.watch(key.id, call, () => verify(key.hash.toHex(), access)),
    async refresh(id, except) {
      // The key is deleted even if this fails, and the next load applies that.
      await keys.reload().catch(() => {});
      calls.recheck(id, except);
    },
    async probe() {
      const loaded = keys.last ?? (await keys.reload().catch(() => undefined));
      return loaded === undefined
        ? "no API key can be verified, because the keys cannot be loaded"
        : undefined;
    },
    ageMs: () => keys.ageMs,
  };
}

function withoutKeys(failure: Failure): Failure {
  return { ...failure, message: `${failure.message} ${FIRST_KEY}` };
}

function toCaller(key: KeyRow): Caller {
  return {
    principal: formatApiKeyName(key.id),
    scopes: new Set(key.scopes),
    expiresAt: key.expiresAt === null ? Infinity : Number(key.expiresAt / 1_000n),
    key,
  };
}
