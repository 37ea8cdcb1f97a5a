import { type JsonObject } from "@bufbuild/protobuf";
import { type ServiceImpl } from "@connectrpc/connect";
import { type AuditService } from "#gen/weir/admin/v1/audit_pb.ts";
import { type AuditEntry, listEntries } from "#postgres/audit/entries.ts";
import { type AdminContext } from "../context.ts";
import { readPage, rowTokens } from "../rpc/fields/pages.ts";
import { entryName } from "./interceptor.ts";
import { fromMicros } from "../rpc/mappers.ts";

/** Implements weir.admin.v1.AuditService, which lists the entries written by `auditWrites`. */
export function createAuditService(server: AdminContext): ServiceImpl<typeof AuditService> {
  const { adminDatabase: database, adminLimiter: withPermit } = server;
  return {
    async listAuditEntries(request, context) {
      const { principal } = request;
      const { after, limit, toPage } = readPage(request, rowTokens("audit entries, id desc", principal));
      const rows = await withPermit(context, () =>
        listEntries(database, { before: after?.id, limit, principal }),
      );
      const { items, nextPageToken } = toPage(rows, ({ time, id }) => ({ time, id }));
      return { auditEntries: items.map(toEntryMessage), nextPageToken };
    },
  };
}

function toEntryMessage({ id, time, detail, ...entry }: AuditEntry) {
  return { ...entry, name: entryName(id), time: fromMicros(time), detail: detail as JsonObject };
}
