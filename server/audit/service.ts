import { type JsonObject } from "@bufbuild/protobuf";
import { type ServiceImpl } from "@connectrpc/connect";
import { decodePageToken, encodePageToken, type PageTokenQuery } from "#core/search/page-token.ts";
import { type AuditService } from "#gen/weir/admin/v1/audit_pb.ts";
import { type AuditEntry, listEntries } from "#postgres/audit/entries.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type AdminLimiter } from "../rpc/admin-limiter.ts";
import { entryName } from "./interceptor.ts";
import { failureOf, toConnectError } from "../rpc/errors.ts";
import { readPageSize } from "../rpc/fields/page-size.ts";
import { fromMicros } from "../rpc/mappers.ts";

/** Options for {@link createAuditService}. */
export interface AuditServiceOptions {
  readonly database: Database;
  readonly withPermit: AdminLimiter;
}

const PAGE_QUERY: PageTokenQuery = { filter: "", order: "audit entries, id desc" };

/** Implements weir.admin.v1.AuditService, which lists the entries written by `auditWrites`. */
export function createAuditService({
  database,
  withPermit,
}: AuditServiceOptions): ServiceImpl<typeof AuditService> {
  return {
    async listAuditEntries({ pageSize, pageToken }, context) {
      const size = readPageSize(pageSize);
      const after = pageToken === "" ? undefined : decodePageToken(pageToken, PAGE_QUERY);
      const violations = [...size.violations, ...(after?.ok === false ? after.violations : [])];
      if (violations.length > 0 || after?.ok === false) throw toConnectError(failureOf(violations as never));
      const found = await withPermit(context, () =>
        // The extra row shows whether there is a next page.
        listEntries(database, { before: after?.value.offset, limit: size.value + 1 }),
      );
      const entries = found.slice(0, size.value);
      const last = found.length > size.value ? entries.at(-1) : undefined;
      const nextPageToken =
        last && encodePageToken({ time: last.time, partition: 0, offset: last.id }, PAGE_QUERY);
      return { auditEntries: entries.map(toEntryMessage), nextPageToken: nextPageToken ?? "" };
    },
  };
}

function toEntryMessage({ id, time, detail, ...entry }: AuditEntry) {
  return { ...entry, name: entryName(id), time: fromMicros(time), detail: detail as JsonObject };
}
