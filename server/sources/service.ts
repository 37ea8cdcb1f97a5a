import crypto from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { create } from "@bufbuild/protobuf";
import { Code, type HandlerContext, type ServiceImpl } from "@connectrpc/connect";
import { checkKey } from "#core/signatures/key-pair.ts";
import { checkSecret, formatOf, readScheme, type Scheme, signsUrl } from "#core/signatures/scheme.ts";
import { isSourceId, parseSourceName, sourceName } from "#core/sources/name.ts";
import { warnOfSecret } from "#core/sources/secret-warning.ts";
import { ID_RULE } from "#core/subscriptions/name.ts";
import { DAY_MS } from "#core/time-units.ts";
import { createKeyring, SecretKeyError } from "#destinations/keyring.ts";
import { type Source, SourceSchema, type SourceService } from "#gen/weir/v1/source_pb.ts";
import { listRejections } from "#postgres/sources/activity.ts";
import {
  createSource,
  deleteSource,
  findSource,
  type FoundSource,
  listSources,
  MAX_SOURCES,
  type SourceRow,
  updateSource,
} from "#postgres/sources/sources.ts";
import { auditCleared } from "../audit/interceptor.ts";
import { requireScope } from "../auth/auth.ts";
import { type AdminContext } from "../context.ts";
import { toConnectError, valueOf } from "../rpc/errors.ts";
import { createRequestFields, type RequestFields } from "../rpc/fields/fields.ts";
import { idTokens, readPage, SERIAL_TOKENS } from "../rpc/fields/pages.ts";
import { findCleared } from "../rpc/fields/update-mask.ts";
import { etagOf, toRejectionMessage, toSourceMessage } from "./mappers.ts";
import { createPlaceholder, createVerifyToken, decryptSecrets, type SourceSecrets } from "./secrets.ts";
import { applyMask, checkIdChoice, onlySettings, readSettings } from "./validation.ts";

/** Implements weir.v1.SourceService. */
export function createSourceService(
  server: AdminContext<"config" | "sources" | "linkBaseOf">,
): ServiceImpl<typeof SourceService> {
  const { adminDatabase: database, adminLimiter: withPermit, config } = server;
  const keyring = createKeyring(config.webhooks.secretKeys ?? []);

  function show(found: FoundSource, context: HandlerContext): Source {
    const { url, warning = "" } = server.linkBaseOf(context);
    return { ...toSourceMessage(found, url, decryptSecrets(keyring, found.source)), urlWarning: warning };
  }

  async function find(id: string, context: HandlerContext): Promise<FoundSource> {
    return existing(await withPermit(context, (signal) => findSource(database, id, signal)), id);
  }

  async function change(
    id: string,
    context: HandlerContext,
    work: () => Promise<FoundSource | undefined>,
  ): Promise<{ source: Source }> {
    const found = existing(await withPermit(context, work), id);
    // Other servers notice the change by themselves, and so does this server if the reload fails.
    await server.sources.reload().catch(() => {});
    return { source: show(found, context) };
  }

  /** Throws unless the servers can verify a scheme. */
  function checkScheme(scheme: Scheme): void {
    if (config.tenants.publicUrl === undefined && signsUrl(formatOf(scheme))) {
      const message =
        "This scheme signs the source's URL. Set WEIR_PUBLIC_URL on every server to the address at which the provider reaches Weir.";
      throw toConnectError({ code: Code.FailedPrecondition, reason: "PUBLIC_URL_MISSING", message });
    }
  }

  function encrypt(secrets: SourceSecrets, id: string): Uint8Array {
    try {
      return keyring.encrypt(secrets, { source: id });
    } catch (error) {
      if (!(error instanceof SecretKeyError)) throw error;
      const { message } = error;
      throw toConnectError({ code: Code.FailedPrecondition, reason: "SECRET_KEY_MISSING", message });
    }
  }

  return {
    async createSource(request, context) {
      const { sourceId: id, source = create(SourceSchema), secret, withoutSecret } = request;
      requireScope(context, "events.write");
      const fields = createRequestFields();
      if (!isSourceId(id)) fields.check("source_id", `Use ${ID_RULE}.`);
      const settings = readSettings(source, fields);
      if (source.scheme?.provider) checkIdChoice(settings, request.idFromBodyHash, fields);
      if (withoutSecret && secret !== "")
        fields.check("secret", "Give a secret or without_secret, but not both.");
      if (!withoutSecret && source.scheme?.provider) checkSecretField(settings.scheme, secret, fields);
      fields.throwIfInvalid();
      const verifyToken = createVerifyToken(settings.scheme.provider);
      const secrets = encrypt({ ...(withoutSecret ? createPlaceholder() : { secret }), verifyToken }, id);
      checkScheme(settings.scheme);
      const result = await change(id, context, async () => {
        const created = await createSource(database, {
          ...settings,
          id,
          secrets,
          idCoversQuery: signsUrl(formatOf(settings.scheme)),
          readsArrays: true,
          readsShopifyEvents: settings.scheme.provider === "shopify",
        });
        if (created === "exists") {
          const message = `${sourceName(id)} already exists. Choose another id, or update that source.`;
          throw toConnectError({ code: Code.AlreadyExists, reason: "SOURCE_EXISTS", message });
        }
        if (created === "limit") {
          const message = `There are already ${MAX_SOURCES} sources, which is the limit. Delete those that are unused.`;
          throw toConnectError({ code: Code.FailedPrecondition, reason: "SOURCE_LIMIT", message });
        }
        return created;
      });
      return withWarnings(result, secret);
    },

    async getSource({ name }, context) {
      const id = valueOf(parseSourceName(name, "name"));
      return { source: show(await find(id, context), context) };
    },

    async listSources(request, context) {
      const { after = "", limit, toPage } = readPage(request, idTokens(isSourceId));
      const rows = await withPermit(context, (signal) => listSources(database, { after, limit }, signal));
      const { items, nextPageToken } = toPage(rows, ({ source }) => source.id);
      return { sources: items.map((each) => show(each, context)), nextPageToken };
    },

    async updateSource({ source: changes = create(SourceSchema), updateMask, idFromBodyHash }, context) {
      const id = valueOf(parseSourceName(changes.name, "source.name"));
      // An invalid scheme is reported below.
      const scheme = changes.scheme && readScheme(changes.scheme, () => {});
      if (scheme?.provider === "custom") checkScheme(scheme);
      const mask = updateMask?.paths ?? [];
      let before = create(SourceSchema);
      const { source } = await change(id, context, () =>
        updateSource(database, id, (current) => {
          checkEtag(changes.etag, current);
          const fields = createRequestFields();
          before = show({ source: current, lastRejection: null }, context);
          const after = applyMask(before, changes, mask, fields);
          const settings = readSettings(after, fields);
          checkIdChoice(settings, idFromBodyHash, fields, current);
          if (after.scheme?.provider !== before.scheme?.provider) {
            const problem = "The provider cannot be changed. Delete the source, and create it again.";
            fields.check("source.scheme.provider", problem);
          }
          fields.throwIfInvalid();
          const shapeEvents = ["scheme", "tenant", "locations", "kept"] as const;
          if (shapeEvents.some((field) => !isDeepStrictEqual(settings[field], current[field])))
            requireScope(context, "events.write");
          const readsArrays =
            current.readsArrays || !isDeepStrictEqual(settings.locations, current.locations);
          return { ...settings, readsArrays };
        }),
      );
      const cleared = findCleared(SourceSchema, mask, {
        before: onlySettings(before),
        request: changes,
        after: source,
      });
      return { source, clearedFields: auditCleared(context, cleared) };
    },

    deleteSource({ name, etag }, context) {
      const id = valueOf(parseSourceName(name, "name"));
      return change(id, context, () => deleteSource(database, id, (current) => checkEtag(etag, current)));
    },

    async rotateSourceSecret({ name, secret, overlap }, context) {
      requireScope(context, "events.write");
      const id = valueOf(parseSourceName(name, "name"));
      const result = await change(id, context, () =>
        updateSource(database, id, (current) => {
          const fields = createRequestFields();
          checkSecretField(current.scheme, secret, fields);
          const overlapMs = fields.duration("overlap", overlap, { min: 0, max: 7 * DAY_MS }) ?? DAY_MS;
          fields.throwIfInvalid();
          // Without its key, the old secret is given up. That is how a source recovers from a lost key.
          const stored = decryptSecrets(keyring, current);
          const oldSecret = overlapMs === 0 || stored?.isPlaceholder ? undefined : stored?.secret;
          const verifyToken = stored?.verifyToken ?? createVerifyToken(current.scheme.provider);
          // A call that is repeated must not end the overlap that it began.
          if (oldSecret === secret)
            return { secrets: current.secrets, oldSecretExpiresAt: current.oldSecretExpiresAt };
          return {
            secrets: encrypt({ secret, oldSecret, verifyToken }, id),
            oldSecretExpiresAt: oldSecret === undefined ? null : BigInt(Date.now() + overlapMs) * 1_000n,
          };
        }),
      );
      return withWarnings(result, secret);
    },

    async listRejections(request, context) {
      const id = valueOf(parseSourceName(request.parent, "parent"));
      const { after, limit, toPage } = readPage(request, SERIAL_TOKENS);
      const page = { before: after === undefined ? undefined : BigInt(after), limit };
      const rows = await withPermit(context, async (signal) => {
        const { source } = existing(await findSource(database, id, signal), id);
        return listRejections(database, source.key, page, signal);
      });
      const { items, nextPageToken } = toPage(rows, ({ id }) => String(id));
      return { rejections: items.map(toRejectionMessage), nextPageToken };
    },
  };
}

function withWarnings(
  { source }: { source: Source },
  secret: string,
): { source: Source; warnings: string[] } {
  const warning = warnOfSecret(source.scheme!.provider, secret);
  return { source, warnings: warning === undefined ? [] : [warning] };
}

function checkSecretField(scheme: Scheme, secret: string, fields: RequestFields): void {
  const format = formatOf(scheme);
  const problem = checkSecret(format, secret) ?? checkKey(format, secret, "public", crypto);
  fields.check("secret", problem);
}

function existing(found: FoundSource | undefined, id: string): FoundSource {
  if (found !== undefined) return found;
  const message = `${sourceName(id)} does not exist. It may have been deleted.`;
  throw toConnectError({ code: Code.NotFound, reason: "SOURCE_NOT_FOUND", message });
}

function checkEtag(etag: string, current: SourceRow): void {
  if (etag === "" || etag === etagOf(current)) return;
  const message = `${sourceName(current.id)} has changed since it was read. Read it again, and repeat the call.`;
  throw toConnectError({ code: Code.Aborted, reason: "ETAG_MISMATCH", message });
}
