import { Code, type HandlerContext, type ServiceImpl } from "@connectrpc/connect";
import { formatEntryName, formatOutboxName, parseEntryName, parseOutboxName } from "#core/outbox/name.ts";
import { recordedAttributes } from "#core/outbox/recorded-event.ts";
import {
  type DiscardOutboxEntriesRequest,
  type ForgetOutboxRequest,
  type OutboxAdminService,
  OutboxEntryState,
  type RequeueOutboxEntriesRequest,
} from "#gen/weir/admin/v1/outbox_pb.ts";
import { type OutboxDatabase, OutboxError } from "#postgres/outbox/database.ts";
import {
  type EntryState,
  getEntry,
  listEntries,
  type PoisonedSelection,
  resolvePoisoned,
} from "#postgres/outbox/entries.ts";
import { forgetDatabase, forgetOutbox, type RelayedDatabase } from "#postgres/outbox/relayed.ts";
import { listWatchedTables } from "#postgres/outbox/watches.ts";
import { auditOutcome } from "../audit/interceptor.ts";
import { hasScope } from "../auth/auth.ts";
import { type AdminContext } from "../context.ts";
import { invalidField, toConnectError, valueOf } from "../rpc/errors.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";
import { readPage, rowTokens } from "../rpc/fields/pages.ts";
import { findAbandoned } from "./abandoned.ts";
import {
  type OutboxMessage,
  toAbandonedMessage,
  toEntryMessage,
  toOutboxMessage,
  toUnlistedMessage,
} from "./mappers.ts";
import { readResendRequest, toResendToken } from "./resend-request.ts";
import { resendEntries } from "./resend.ts";

type ResolveRequest = RequeueOutboxEntriesRequest | DiscardOutboxEntriesRequest;

/** The most entries that one call requeues or discards. */
const MAX_SELECTED = 1_000;
const STATES = ["PENDING", "PUBLISHED", "POISONED"] as const;
const MAX_NAMES_IN_ERROR = 3;
const RESEND_BUDGET_MS = 3_000;
const RETRY_AFTER_MS = 1_000;
const DATABASE_ID = /^-?\d{1,20}\/\d{1,10}$/;

/** Implements weir.admin.v1.OutboxAdminService. */
export function createOutboxAdmin(
  server: AdminContext<"config" | "outboxes" | "persist" | "storeOn">,
): ServiceImpl<typeof OutboxAdminService> {
  const { adminDatabase: database, adminLimiter: withPermit, outboxes, config } = server;

  async function describe(db: OutboxDatabase): Promise<OutboxMessage> {
    const check = await outboxes.check(db);
    if (check instanceof OutboxError) return toOutboxMessage(db.id, check);
    return db.transaction(listWatchedTables).then(
      (watchedTables) => toOutboxMessage(db.id, check, watchedTables),
      (error: OutboxError) => toOutboxMessage(db.id, error),
    );
  }

  /** Describes the outboxes whose ids are wanted, including those that have left WEIR_OUTBOXES, in order of id. */
  async function describeAll(isWanted: (id: string) => boolean): Promise<OutboxMessage[]> {
    const wanted = [...outboxes.databases.values()].filter(({ id }) => isWanted(id));
    const listed = new Map(await Promise.all(wanted.map(async (db) => [db.id, await describe(db)] as const)));
    const abandoned = await findAbandoned(database, outboxes);
    const ids = [...new Set([...listed.keys(), ...abandoned.keys()])].filter(isWanted).toSorted();
    return ids.map((id) => {
      const databases = abandoned.get(id) ?? [];
      const message = listed.get(id);
      if (message === undefined) return toUnlistedMessage(id, databases);
      return { ...message, abandonedDatabases: databases.map(toAbandonedMessage) };
    });
  }

  async function forget({ name, databaseId }: ForgetOutboxRequest): Promise<RelayedDatabase[]> {
    if (databaseId !== "") {
      if (name === "" && DATABASE_ID.test(databaseId)) return forgetDatabase(database, databaseId);
      const message = "Set either name, or database_id to a system identifier, a slash and an oid.";
      throw invalidField("database_id", "INVALID_REQUEST", message);
    }
    const id = valueOf(parseOutboxName(name));
    const forgotten = await forgetOutbox(database, id, outboxes.addresses.get(id));
    if (forgotten.length > 0) return forgotten;
    throw outboxes.databases.has(id) ? outboxInUse(id) : nothingToForget(id);
  }

  function withOutbox<T>(
    id: string,
    context: HandlerContext,
    work: (db: OutboxDatabase) => Promise<T>,
  ): Promise<T> {
    const db = outboxes.databases.get(id);
    if (db === undefined) throw outboxNotFound(id);
    return withPermit(context, () =>
      work(db).catch((error: unknown) => {
        throw error instanceof OutboxError ? outboxUnavailable(id, error) : error;
      }),
    );
  }

  const resolve = (action: "requeue" | "discard") => (request: ResolveRequest, context: HandlerContext) => {
    const id = valueOf(parseOutboxName(request.parent, "parent"));
    const selection = readSelection(id, request);
    const dryRun = request.dryRun ?? true;
    return withOutbox(id, context, async (db) => {
      const resolution = await resolvePoisoned(db, dryRun ? "plan" : action, selection);
      if (!resolution.ok) throw notPoisoned(id, resolution.notPoisoned);
      const entries = resolution.entries.map(toEntryMessage);
      auditOutcome(context, { count: entries.length, entries: entries.map(({ name }) => name) });
      return { entries, dryRun, truncated: resolution.hasMore };
    });
  };

  return {
    listOutboxes: (_request, context) =>
      withPermit(context, async () => ({
        outboxes: await describeAll(() => true),
      })),

    getOutbox({ name }, context) {
      const id = valueOf(parseOutboxName(name));
      return withPermit(context, async () => {
        const [outbox] = await describeAll((each) => each === id);
        if (outbox === undefined) throw outboxNotFound(id);
        return { outbox };
      });
    },

    forgetOutbox: (request, context) =>
      withPermit(context, async () => {
        const forgotten = await forget(request);
        auditOutcome(context, {
          count: forgotten.length,
          outboxes: forgotten.map(({ outbox }) => formatOutboxName(outbox)),
        });
        return { databases: forgotten.map(toAbandonedMessage) };
      }),

    listOutboxEntries(request, context) {
      const id = valueOf(parseOutboxName(request.parent, "parent"));
      const state = readState(request.state);
      const { after, limit, toPage } = readPage(
        request,
        rowTokens("outbox entries", `${request.parent} ${state}`),
      );
      return withOutbox(id, context, async (db) => {
        const rows = await listEntries(db, state, { after: after?.id, limit });
        const { items, nextPageToken } = toPage(rows, ({ seq }) => ({ id: seq }));
        return { entries: items.map(toEntryMessage), nextPageToken };
      });
    },

    getOutboxEntry({ name }, context) {
      const { outbox, seq } = valueOf(parseEntryName(name));
      return withOutbox(outbox, context, async (db) => {
        const maxDataBytes = hasScope(context, "events.read") ? config.limits.eventBytes : -1;
        const found = await getEntry(db, seq, maxDataBytes);
        if (found === undefined) throw entryNotFound(name);
        const { entry, event } = found;
        const recordedEvent = {
          attributes: recordedAttributes(event),
          ...(event.data !== null && { data: event.data }),
          dataOmitted: event.data === null && entry.dataSize !== null,
        };
        return { entry: { ...toEntryMessage(entry), recordedEvent } };
      });
    },

    resendOutboxEntries(request, context) {
      const id = valueOf(parseOutboxName(request.parent, "parent"));
      const selection = readResendRequest(request);
      return withOutbox(id, context, async (outbox) => {
        // The store also knows what an earlier, shorter retention has removed.
        const kept = await server.storeOn(database).retained(server.persist.topic, context.signal);
        const { resent, erased, expired, deadLettered, warnings, rest } = await resendEntries({
          ...selection,
          db: database,
          outbox,
          outboxRetentionMs: config.outbox.retentionMs,
          expiredBefore:
            kept.hasRemovedEvents && kept.since !== undefined ? BigInt(kept.since) * 1_000n : undefined,
          isRelayed: true,
          budgetMs: RESEND_BUDGET_MS,
        });
        auditOutcome(context, { resent, erased, expired, deadLettered });
        return {
          resent: BigInt(resent),
          erased: BigInt(erased),
          expired: BigInt(expired),
          deadLettered: BigInt(deadLettered),
          warnings: [...warnings],
          dryRun: selection.dryRun,
          nextPageToken: rest === undefined ? "" : toResendToken(request, rest),
        };
      });
    },

    requeueOutboxEntries: resolve("requeue"),
    discardOutboxEntries: resolve("discard"),
  };
}

function readState(requested: OutboxEntryState): EntryState {
  const wanted = requested || OutboxEntryState.PENDING;
  const state = STATES.find((each) => OutboxEntryState[each] === wanted);
  if (state !== undefined) return state;
  throw invalidField("state", "INVALID_REQUEST", "Unknown state. Use PENDING, PUBLISHED or POISONED.");
}

function readSelection(id: string, { names, allPoisoned }: ResolveRequest): PoisonedSelection {
  const fields = createRequestFields();
  if (allPoisoned === names.length > 0)
    fields.check("names", 'Set either "names": ["…"] or "all_poisoned": true, but not both.');
  else if (names.length > MAX_SELECTED)
    fields.check("names", `There are ${names.length} names; the limit is ${MAX_SELECTED}.`);
  fields.throwIfInvalid();
  if (allPoisoned) return { limit: MAX_SELECTED };
  const seqs = names.map((name, index) => {
    const field = `names[${index}]`;
    const { outbox, seq } = valueOf(parseEntryName(name, field));
    if (outbox === id) return seq;
    throw invalidField(
      field,
      "INVALID_NAME",
      `The entry must belong to the parent, ${formatOutboxName(id)}.`,
    );
  });
  return { seqs };
}

function outboxNotFound(id: string): Error {
  return toConnectError({
    code: Code.NotFound,
    reason: "OUTBOX_NOT_FOUND",
    message: `${formatOutboxName(id)} was not found. Add it to the server's WEIR_OUTBOXES.`,
  });
}

function nothingToForget(id: string): Error {
  return toConnectError({
    code: Code.NotFound,
    reason: "OUTBOX_NOT_FOUND",
    message: `${formatOutboxName(id)} was not found. It has never been relayed, or is forgotten already.`,
  });
}

function outboxInUse(id: string): Error {
  return toConnectError({
    code: Code.FailedPrecondition,
    reason: "OUTBOX_IN_USE",
    message: `${formatOutboxName(id)} is still in use. Remove it from WEIR_OUTBOXES of the servers and workers, and then forget it.`,
  });
}

function outboxUnavailable(id: string, error: OutboxError): Error {
  const message = `${formatOutboxName(id)} is unavailable: ${error.message}`;
  return toConnectError(
    { code: Code.Unavailable, reason: "OUTBOX_UNAVAILABLE", message, retryAfterMs: RETRY_AFTER_MS },
    error,
  );
}

function entryNotFound(name: string): Error {
  return toConnectError({
    code: Code.NotFound,
    reason: "OUTBOX_ENTRY_NOT_FOUND",
    message: `${name} was not found. It may have been discarded, or deleted after WEIR_OUTBOX_RETENTION.`,
  });
}

function notPoisoned(outbox: string, seqs: readonly bigint[]): Error {
  const names = seqs.slice(0, MAX_NAMES_IN_ERROR).map((seq) => formatEntryName({ outbox, seq }));
  const more = seqs.length > names.length ? ` and ${seqs.length - names.length} more` : "";
  return toConnectError({
    code: Code.FailedPrecondition,
    reason: "OUTBOX_ENTRY_NOT_POISONED",
    message: `Nothing was changed, because these entries do not exist or are not poisoned: ${names.join(", ")}${more}.`,
  });
}
