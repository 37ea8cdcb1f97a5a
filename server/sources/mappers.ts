import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { toSchemeMessage } from "#core/signatures/scheme.ts";
import { INBOUND_PATH, sourceName } from "#core/sources/name.ts";
import { type SignatureSchemeSchema } from "#gen/weir/v1/signature_pb.ts";
import {
  AttributeLocationsSchema,
  type Rejection,
  RejectionSchema,
  type Source,
  SourceHealthSchema,
  SourceSchema,
} from "#gen/weir/v1/source_pb.ts";
import { type RejectionRow } from "#postgres/sources/activity.ts";
import { type FoundSource, type SourceRow } from "#postgres/sources/sources.ts";
import { fromMicros, fromOptionalMicros } from "../rpc/mappers.ts";
import { onlyRejects } from "./health.ts";
import { isRotating, type SourceSecrets } from "./secrets.ts";

/** The etag never matches a recreated source. */
export function etagOf({ key, revision }: SourceRow): string {
  return `${key}.${revision}`;
}

/**
 * @param baseUrl where providers reach Weir, without a slash at the end.
 * @param secrets the source's, if this server can decrypt them.
 */
export function toSourceMessage(
  { source, lastRejection }: FoundSource,
  baseUrl: string,
  secrets: SourceSecrets | undefined,
): Source {
  const counts = Object.entries(source.rejectedCounts).map(([reason, n]) => [reason, BigInt(n)] as const);
  const message = create(SourceSchema, {
    name: sourceName(source.id),
    description: source.description,
    scheme: toSchemeMessage(source.scheme) as MessageInitShape<typeof SignatureSchemeSchema>,
    tenant: source.tenant ?? "",
    locations:
      Object.keys(source.locations).length === 0
        ? undefined
        : create(AttributeLocationsSchema, source.locations),
    keptHeaders: [...(source.kept.headers ?? [])],
    keptQueryParameters: [...(source.kept.query ?? [])],
    lacksSecret: secrets?.isPlaceholder ?? false,
    verifyToken: secrets?.verifyToken ?? "",
    etag: etagOf(source),
    url: baseUrl + INBOUND_PATH + source.id,
    health: create(SourceHealthSchema, {
      acceptedCount: source.acceptedCount,
      lastAcceptTime: fromOptionalMicros(source.lastAcceptedAt),
      rejectedCount: counts.reduce((sum, [, n]) => sum + n, 0n),
      rejectedCounts: Object.fromEntries(counts),
      lastRejection: lastRejection === null ? undefined : toRejectionMessage(lastRejection),
      lastHandshakeTime: fromOptionalMicros(source.lastHandshakeAt),
      duplicateCount: source.duplicateCount,
      conflictCount: source.conflictCount,
      missingIdCount: source.missingIdCount,
      missingTypeCount: source.missingTypeCount,
    }),
    createTime: fromMicros(source.createdAt),
    updateTime: fromMicros(source.updatedAt),
    oldSecretExpireTime: fromOptionalMicros(
      isRotating(source, Date.now()) ? source.oldSecretExpiresAt : null,
    ),
  });
  message.health!.onlyRejects = onlyRejects(message);
  return message;
}

/** Converts a stored rejection. */
export function toRejectionMessage(row: RejectionRow): Rejection {
  const { rejectedAt, reason, deliveryId, likelyCause, verified } = row;
  return create(RejectionSchema, { time: fromMicros(rejectedAt), reason, deliveryId, likelyCause, verified });
}
