import crypto, { createHmac, hash, randomUUID } from "node:crypto";
import { formatOf, hasSignature, signsUrl } from "#core/signatures/scheme.ts";
import { type HeaderOf } from "#core/signatures/signed-text.ts";
import { createVerifier, type RequestHead, type Verifier } from "#core/signatures/verify.ts";
import { type InboundSource } from "#core/sources/event.ts";
import { type HandshakeSecrets } from "#core/sources/handshake.ts";
import { withSignedHeaders } from "#core/sources/kept-lists.ts";
import { withKept } from "#core/sources/kept.ts";
import { inboundOf, NO_ID } from "#core/sources/locations.ts";
import { type Keyring } from "#destinations/keyring.ts";
import { type SourceRow } from "#postgres/sources/sources.ts";
import { type Logger } from "#runtime/log.ts";
import { createLastLoaded, type LastLoaded } from "../auth/last-loaded.ts";
import { decryptSecrets, isRotating } from "./secrets.ts";

/** A source as a server keeps it. It stays the same object until the source changes. */
export interface LoadedSource extends InboundSource {
  readonly key: bigint;
  readonly signsUrl: boolean;
  /** Begins to verify a request. Undefined if this server cannot decrypt the secret. */
  readonly verify: ((request: RequestHead) => ReturnType<Verifier>) | undefined;
  /** What its handshakes need. Given a verified request, HMACs are made with the secret that signed it. */
  readonly secretsFor?: (verified?: { header: HeaderOf; digest: string | undefined }) => HandshakeSecrets;
}

/** All sources, by id. */
export type LoadedSources = LastLoaded<ReadonlyMap<string, LoadedSource>>;

/** Keeps the sources in memory, so that they receive while PostgreSQL is unavailable (invariant 3). */
export function createLoadedSources(
  load: () => Promise<readonly SourceRow[]>,
  keyring: Keyring,
  log: Logger,
): LoadedSources {
  // Anyone can cause ten loads a second, so a source is decrypted only when it has changed.
  let byVersion = new Map<string, LoadedSource>();
  return createLastLoaded({
    name: "sources",
    async load() {
      const entries = (await load()).map((row) => {
        const version = `${row.key} ${row.updatedAt} ${row.secrets.toBase64()}`;
        return [version, byVersion.get(version) ?? prepare(row, keyring)] as const;
      });
      byVersion = new Map(entries);
      return new Map(entries.map(([, source]) => [source.id, source]));
    },
    onFailure: (error) =>
      log.warn("Cannot load the sources", { effect: "those last loaded keep receiving, for a day", error }),
  });
}

const NO_SECRET =
  "The source has no secret yet, so it rejects every event. Rotate its secret to the provider's.";

/** It reads a signed body like any other verifier, so that the request can be verified again with a secret that is new. */
function withoutSecret(isSigned: boolean): ReturnType<Verifier> {
  if (!isSigned) return { reason: "SIGNATURE_MISSING", message: NO_SECRET };
  return { update() {}, finish: () => ({ reason: "SIGNATURE_MISMATCH", message: NO_SECRET }) };
}

function prepare(row: SourceRow, keyring: Keyring): LoadedSource {
  const { key, id, tenant, scheme, locations, idCoversQuery, readsArrays, readsShopifyEvents } = row;
  const format = formatOf(scheme);
  const inbound = withKept(
    inboundOf(scheme.provider, locations),
    format,
    withSignedHeaders(row.kept, scheme),
  );
  const newId = locations.id === NO_ID || inbound.bodiesRepeat ? randomUUID : undefined;
  const source = {
    key,
    id,
    tenant,
    inbound,
    newId,
    idCoversQuery,
    readsArrays,
    readsShopifyEvents,
    signsUrl: signsUrl(format),
  };
  const secrets = decryptSecrets(keyring, row);
  if (secrets === undefined) return { ...source, verify: undefined };
  const { secret, oldSecret, isPlaceholder, verifyToken } = secrets;
  const secretsFor: LoadedSource["secretsFor"] = (verified) => ({
    // The time that comparing hashes takes says nothing about the token.
    isVerifyToken: (text) =>
      verifyToken !== undefined && hash("sha256", text) === hash("sha256", verifyToken),
    hmacOf(text) {
      // The digest is the current secret's signature.
      const isByCurrent = verified?.header(format.header)?.toLowerCase().includes(verified.digest!);
      const used = isByCurrent ? secret : (oldSecret ?? secret);
      return createHmac(format.hash, used).update(text).digest(format.encoding);
    },
  });
  if (isPlaceholder)
    return { ...source, secretsFor, verify: ({ header }) => withoutSecret(hasSignature(format, header)) };
  const withCurrent = createVerifier(format, [secret], crypto);
  const withBoth = oldSecret ? createVerifier(format, [secret, oldSecret], crypto) : withCurrent;
  return {
    ...source,
    secretsFor,
    verify(request) {
      const now = Date.now();
      return (isRotating(row, now) ? withBoth : withCurrent)(request, now);
    },
  };
}
