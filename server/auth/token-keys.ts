import { createPublicKey, type KeyObject } from "node:crypto";
import { errors, type JWTVerifyGetKey } from "jose";
import { publicTextOf } from "#core/public-text.ts";
import { DAY_MS } from "#core/time-units.ts";
import { type JwtKeySource } from "#runtime/config.ts";
import { type Logger } from "#runtime/log.ts";
import { OperatorError, type Probe } from "#runtime/service.ts";
import { discoverKeySet, discoveryUrl, fetchKeySet } from "./issuer.ts";

/** The keys cannot be fetched. The problem is the issuer or the network, not the token. */
export class KeysUnavailableError extends Error {
  override readonly name = "KeysUnavailableError";
}

/** Keys of this age are refreshed in the background and stay in use meanwhile. */
const REFRESH_MS = 9 * 60_000;
/** If no fetch has ended for this long, as on a server that rarely sees a token, a call waits for the next fetch. */
const MAX_UNCHECKED_MS = 10 * 60_000;
/** Keys that could not be refreshed for this long are no longer trusted: one may have been revoked. */
const MAX_AGE_MS = DAY_MS;
/** The minimum time between fetches, whatever key ids the tokens name. */
const COOLDOWN_MS = 30_000;
/** The minimum time between fetches while there are no keys at all. */
const FIRST_COOLDOWN_MS = 1_000;

const MIN_SECRET_BYTES = 32;
const MIN_RSA_BITS = 2048;
const EC_CURVES: Readonly<Record<string, string>> = {
  ES256: "prime256v1",
  ES384: "secp384r1",
  ES512: "secp521r1",
};

/** The keys that tokens are verified with. */
export interface TokenKeys {
  /** Returns the key for a token, or throws a KeysUnavailableError. */
  readonly find: JWTVerifyGetKey;
  /** The readiness probe: reports why no token can be verified. Absent for a static key. */
  readonly probe?: Probe;
}

/** Options of {@link createTokenKeys}. */
export interface TokenKeysOptions {
  readonly source: JwtKeySource;
  /** The only accepted signature algorithm. */
  readonly algorithm: string;
  /** Logs when the issuer's keys become unavailable and when they recover. */
  readonly log: Logger;
  /** A monotonic clock, in milliseconds. For tests. */
  readonly now?: () => number;
}

/**
 * Loads the verification keys from their source.
 *
 * @throws OperatorError if the source cannot be used with the algorithm.
 */
export function createTokenKeys(options: TokenKeysOptions): TokenKeys {
  // Not the wall clock: setting it back would delay the next fetch by the same amount.
  const { source, algorithm, log, now = () => performance.now() } = options;
  switch (source.kind) {
    case "secret": {
      const key = secretKey(source.secret, algorithm);
      return { find: () => key };
    }
    case "publicKey": {
      const key = publicKey(source.pem, algorithm);
      return { find: () => key };
    }
    case "jwks":
    case "discovery":
      if (algorithm.startsWith("HS"))
        throw new OperatorError(`A key set cannot verify ${algorithm}: its keys are public`);
      return source.kind === "jwks"
        ? createKeySet(source.url, () => fetchKeySet(source.url, algorithm), log, now)
        : createKeySet(discoveryUrl(source.issuer), () => discoverKeySet(source.issuer, algorithm), log, now);
  }
}

function secretKey(secret: string, algorithm: string): Uint8Array {
  if (!algorithm.startsWith("HS"))
    throw new OperatorError(`A shared secret cannot verify ${algorithm}: configure a public key`);
  const key = new TextEncoder().encode(secret);
  if (key.byteLength < MIN_SECRET_BYTES) {
    throw new OperatorError(
      `The token secret must be at least ${MIN_SECRET_BYTES} bytes, but has ${key.byteLength}`,
    );
  }
  return key;
}

function publicKey(pem: string, algorithm: string): KeyObject {
  // createPublicKey would accept a private key and derive the public one, but the server should never hold it.
  if (pem.includes("PRIVATE KEY"))
    throw new OperatorError("The token key is a private key: configure only the public key");
  let key: KeyObject;
  try {
    key = createPublicKey(pem);
  } catch (cause) {
    throw new OperatorError("The token key is not a public key or certificate in PEM", { cause });
  }
  const fits = wantedKey(algorithm);
  if (!fits.is(key))
    throw new OperatorError(`The token key does not match ${algorithm}, which needs ${fits.wanted}`);
  return key;
}

function wantedKey(algorithm: string): { wanted: string; is: (key: KeyObject) => boolean } {
  const curve = EC_CURVES[algorithm];
  if (curve !== undefined) {
    return {
      wanted: `an EC key on the curve ${curve}`,
      is: (key) => key.asymmetricKeyType === "ec" && key.asymmetricKeyDetails?.namedCurve === curve,
    };
  }
  if (algorithm.startsWith("RS")) {
    return {
      wanted: `an RSA key of at least ${MIN_RSA_BITS} bits`,
      is: (key) =>
        key.asymmetricKeyType === "rsa" && (key.asymmetricKeyDetails?.modulusLength ?? 0) >= MIN_RSA_BITS,
    };
  }
  if (algorithm === "EdDSA")
    return { wanted: "an Ed25519 key", is: (key) => key.asymmetricKeyType === "ed25519" };
  return { wanted: "a shared secret", is: () => false };
}

/**
 * The issuer's key set. It is fetched on first use, after nine minutes, and for an unknown key id, but at most every 30
 * s. It is kept for up to a day while the issuer is unavailable. While there are no keys the probe fetches too, so an
 * unreachable issuer shows up before the first call.
 */
function createKeySet(
  url: string,
  fetchKeys: () => Promise<JWTVerifyGetKey>,
  log: Logger,
  now: () => number,
): Required<TokenKeys> {
  let keys: { readonly find: JWTVerifyGetKey; readonly loadedAt: number } | undefined;
  let fetchedAt = Number.NEGATIVE_INFINITY;
  /** When the last fetch ended, whether or not it succeeded. */
  let checkedAt = Number.NEGATIVE_INFINITY;
  let fetching: Promise<void> | undefined;
  /** The error of the last fetch, or undefined if it succeeded. */
  let lastError: unknown;

  const refresh = (): Promise<void> => {
    fetchedAt = now();
    fetching ??= fetchKeys()
      .then((find) => {
        keys = { find, loadedAt: now() };
        if (lastError !== undefined) log.info("The issuer's keys are available again", { url });
        lastError = undefined;
      })
      .catch((error: unknown) => {
        if (lastError === undefined)
          log.warn("The issuer's keys are unavailable", {
            url,
            reason: textOf(error),
            effect:
              keys === undefined ? "no token can be verified" : "cached keys stay in use for up to a day",
          });
        lastError = error;
      })
      .finally(() => {
        checkedAt = now();
        fetching = undefined;
      });
    return fetching;
  };

  const unavailable = (): Error =>
    new KeysUnavailableError(`Cannot fetch the keys at ${url}`, { cause: lastError });

  const age = (): number => now() - (keys?.loadedAt ?? Number.NEGATIVE_INFINITY);
  const mayFetch = (): boolean => now() - fetchedAt >= (keys === undefined ? FIRST_COOLDOWN_MS : COOLDOWN_MS);

  const find: JWTVerifyGetKey = async (header, token) => {
    if (age() > MAX_AGE_MS || now() - checkedAt > MAX_UNCHECKED_MS) {
      if (mayFetch() || fetching !== undefined) await refresh();
    } else if (age() > REFRESH_MS && mayFetch()) void refresh();
    if (keys === undefined || age() > MAX_AGE_MS) {
      throw unavailable();
    }
    try {
      return await keys.find(header, token);
    } catch (error) {
      if (!(error instanceof errors.JWKSNoMatchingKey)) throw error;
      const didFetch = mayFetch() || fetching !== undefined;
      if (didFetch) await refresh();
      // The token may be signed with a new key that could not be fetched, so it cannot be called invalid.
      if (lastError !== undefined) throw unavailable();
      if (!didFetch) throw error;
      return keys.find(header, token);
    }
  };

  return {
    find,
    async probe() {
      if (age() > MAX_AGE_MS && (mayFetch() || fetching !== undefined)) await refresh();
      if (age() <= MAX_AGE_MS) return undefined;
      const reason = publicTextOf(new Error(textOf(lastError), { cause: lastError }));
      return `no token can be verified, because the keys at ${url} cannot be fetched: ${reason}`;
    },
  };
}

/** The message with its causes, since fetch itself says only "fetch failed". */
function textOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return error.cause instanceof Error ? `${error.message}: ${textOf(error.cause)}` : error.message;
}
