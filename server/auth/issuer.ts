import { createLocalJWKSet, errors, type JSONWebKeySet, type JWTVerifyGetKey } from "jose";

import { fetchAndClose, readText } from "#runtime/http.ts";

const FETCH_TIMEOUT_MS = 5_000;
const MAX_DOCUMENT_BYTES = 256 * 1024;

/** The URL of an issuer's metadata (OpenID Connect Discovery 1.0, section 4). */
export function discoveryUrl(issuer: string): string {
  return `${issuer.replace(/\/$/, "")}/.well-known/openid-configuration`;
}

/**
 * Fetches the key set that an issuer's metadata names. Rejects if the metadata belongs to another issuer, or if an
 * HTTPS issuer names a key set without HTTPS.
 */
export async function discoverKeySet(issuer: string, algorithm: string): Promise<JWTVerifyGetKey> {
  const metadata = Object(await fetchJson(discoveryUrl(issuer))) as Readonly<Record<string, unknown>>;
  const { issuer: named, jwks_uri: uri } = metadata;
  if (named !== issuer)
    throw new Error(
      `the metadata names the issuer ${JSON.stringify(named)?.slice(0, 200)}, which differs from WEIR_JWT_ISSUER`,
    );
  const url = typeof uri === "string" ? URL.parse(uri) : null;
  if (url === null) throw new Error("has no valid jwks_uri");
  if (url.protocol !== "https:" && url.protocol !== new URL(issuer).protocol)
    throw new Error("has a jwks_uri that does not use HTTPS");
  return fetchKeySet(url.href, algorithm).catch((cause: unknown) => {
    throw new Error(`names the key set ${url.origin}${url.pathname}`, { cause });
  });
}

/** Also rejects if the set has no key for the algorithm, so that a broken issuer cannot replace good keys. */
export async function fetchKeySet(url: string, algorithm: string): Promise<JWTVerifyGetKey> {
  const find = createLocalJWKSet((await fetchJson(url)) as JSONWebKeySet);
  try {
    await find({ alg: algorithm }, { payload: "", signature: "" });
  } catch (error) {
    if (error instanceof errors.JWKSNoMatchingKey) throw new Error(`has no key for ${algorithm}`);
    if (!(error instanceof errors.JWKSMultipleMatchingKeys)) throw error;
  }
  return find;
}

async function fetchJson(url: string): Promise<unknown> {
  const response = await fetchAndClose(url, {
    redirect: "error",
    signal: AbortSignal.timeout(FETCH_TIMEOUT_MS),
    headers: { accept: "application/jwk-set+json, application/json" },
  });
  if (response.status !== 200) throw new Error(`returned ${String(response.status)} instead of 200`);
  const text = await readText(response, MAX_DOCUMENT_BYTES);
  if (text === undefined) throw new Error(`is larger than ${MAX_DOCUMENT_BYTES} bytes`);
  return JSON.parse(text);
}
