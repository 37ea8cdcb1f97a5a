import {
  clone,
  type DescMethod,
  getOption,
  hasOption,
  type JsonValue,
  type Message,
  toJson,
} from "@bufbuild/protobuf";
import { reflect, type ReflectMessage } from "@bufbuild/protobuf/reflect";
import { MethodOptions_IdempotencyLevel } from "@bufbuild/protobuf/wkt";
import {
  Code,
  ConnectError,
  type ConnectRouter,
  type ContextKey,
  createContextKey,
  type HandlerContext,
} from "@connectrpc/connect";
import { formatApiKeyName } from "#core/api-keys.ts";
import { type Reason } from "#core/reason.ts";
import { sourceName } from "#core/sources/name.ts";
import { formatTenantName } from "#core/tenants/name.ts";
import { WRITTEN_BYTES } from "#core/tenants/written-bytes.ts";
import { scope as scopeOption } from "#gen/weir/v1/options_pb.ts";
import { TenantService } from "#gen/weir/v1/tenant_pb.ts";
import { endEntry, startEntry } from "#postgres/audit/entries.ts";
import { classify, conditionOf, isReadOnly } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { hideIssuedTokens, type Logger } from "#runtime/log.ts";
import { callerOf, tenantIdOf } from "../auth/auth.ts";
import { causeOf, abortErrorOf } from "../http/deadlines.ts";
import { reasonOf, toConnectError } from "../rpc/errors.ts";
import { methodName } from "../rpc/call.ts";
import { type Scope } from "../auth/scopes.ts";
import { workOf } from "../tenants/work.ts";
import { logChange } from "./log.ts";

/** What the handler of an audited method adds to its audit entry. */
export interface AuditNote {
  /** The resource name of the call's entry. */
  readonly entry: string;
  /** When the call arrived, before it waited for the database, as a performance.now() value. */
  readonly arrivedAt: number;
  /**
   * What was done, as counts and names, never a payload. Set it as early as possible, because the call may still fail.
   */
  outcome?: Readonly<Record<string, unknown>>;
  /** Why the work is incomplete, if the call still returns a response. */
  result?: Reason;
  /** Whether the event type is public after the call. It goes into the log. */
  isPublic?: boolean;
}

/** The context key of the call's {@link AuditNote}. Set only for audited methods. */
export const auditKey: ContextKey<AuditNote | undefined> = createContextKey<AuditNote | undefined>(undefined);

/** Sets the outcome of the call's audit entry, if it has one. */
export function auditOutcome(context: HandlerContext, outcome: Readonly<Record<string, unknown>>): void {
  const note = context.values.get(auditKey);
  if (note !== undefined) note.outcome = outcome;
}

/** Adds the settings that an update has cleared to the call's audit entry, and returns them for the response. */
export function auditCleared(context: HandlerContext, clearedFields: string[]): string[] {
  const note = context.values.get(auditKey)!;
  if (clearedFields.length > 0) note.outcome = { ...note.outcome, clearedFields };
  return clearedFields;
}

/** Options for {@link auditWrites}. */
export interface AuditOptions {
  readonly database: Database;
  readonly log: Logger;
}

const AUDITED: readonly string[] = [
  "admin.write",
  "subscriptions.write",
  "types.write",
  "tenants.write",
  "events.erase",
  "keys.write",
  "sources.write",
  "viewers.write",
] satisfies Scope[];
const MAX_REQUEST_CHARACTERS = 64 * 1024;
/** Of a longer request, and of any name or tenant's request: the log may be kept forever, and customers write to it. */
const SHOWN_CHARACTERS = 4 * 1024;

/** The errors with which a call is turned away. After any other, it may have made its change. */
const REJECTIONS: readonly Code[] = [
  Code.InvalidArgument,
  Code.NotFound,
  Code.AlreadyExists,
  Code.PermissionDenied,
  Code.ResourceExhausted,
  Code.FailedPrecondition,
  Code.Aborted,
];

/** The implementation of a unary method. */
export type Handler = (request: Message, context: HandlerContext) => unknown;

/**
 * Wraps a router so that every call with one of the AUDITED scopes gets an audit entry. The entry is
 * written before the handler runs and is updated with the result. If it cannot be written, the handler does not run. A request's `dry_run`
 * field defaults to true. Fields marked `debug_redact` are left out. A change that succeeds is also logged.
 */
export function auditWrites(router: ConnectRouter, options: AuditOptions): ConnectRouter {
  return {
    handlers: router.handlers,
    rpc(method, ...rest: readonly unknown[]) {
      if (isAudited(method))
        throw new Error("Register audited methods with router.service(), so that they are audited.");
      (router.rpc as (...args: readonly unknown[]) => unknown)(method, ...rest);
      return this;
    },
    service(service, implementation, own) {
      const handlers = implementation as Readonly<Record<string, Handler>>;
      const audited = service.methods.filter(isAudited).map((method) => {
        if (method.methodKind !== "unary")
          throw new Error(`${methodName(method)} is a streaming method, which cannot be audited.`);
        const { localName } = method;
        const handler = handlers[localName];
        return [localName, handler && audit(method, handler.bind(implementation), options)] as const;
      });
      router.service(service, { ...implementation, ...Object.fromEntries(audited) }, own);
      return this;
    },
  };
}

/** Does for one handler what {@link auditWrites} does, for a call that does not come through a router. */
export function withAudit(method: DescMethod, handler: Handler, options: AuditOptions): Handler {
  return isAudited(method) ? audit(method, handler, options) : handler;
}

/** The resource name of an audit entry. */
export function entryName(id: bigint): string {
  return `auditEntries/${id}`;
}

/** Whether calls of this method get an audit entry. */
export function isAudited(method: DescMethod): boolean {
  // Reading erasures needs the same scope as starting one.
  if (method.idempotency === MethodOptions_IdempotencyLevel.NO_SIDE_EFFECTS) return false;
  // It is called for every page view, and allows only reads that its caller could make without an entry.
  if (method === TenantService.method.createViewerToken) return false;
  return hasOption(method, scopeOption) && AUDITED.includes(getOption(method, scopeOption));
}

function audit(method: DescMethod, handler: Handler, { database, log }: AuditOptions): Handler {
  return async (request, context) => {
    const arrivedAt = performance.now();
    const tenant = tenantIdOf(context);
    const entry = {
      principal: callerOf(context).principal,
      method: methodName(method),
      ...describe(method, request, tenant),
    };
    // The entry is written twice.
    workOf(context).charge({ bytes: 2 * (WRITTEN_BYTES.row + Buffer.byteLength(JSON.stringify(entry))) });
    let id: bigint;
    try {
      id = await startEntry(database, entry);
    } catch (error) {
      throw entryNotWritten(error);
    }
    const note: AuditNote = { entry: entryName(id), arrivedAt };
    context.values.set(auditKey, note);
    let result = "OK";
    let isUnchanged = entry.dryRun;
    try {
      // Do not make a change after the caller has stopped waiting for it.
      if (context.signal.aborted) throw abortErrorOf(context.signal);
      const response = await handler(request, context);
      if (!entry.dryRun) logChange(log, entry, note);
      return response;
    } catch (error) {
      const cause = causeOf(error, context.signal);
      result = (cause instanceof ConnectError && reasonOf(cause)) || "INTERNAL";
      isUnchanged ||= cause instanceof ConnectError && REJECTIONS.includes(cause.code);
      throw error;
    } finally {
      const outcome = note.outcome && { outcome: note.outcome };
      await endEntry(
        database,
        id,
        note.result ?? result,
        outcome ?? {},
        isUnchanged ? tenant : undefined,
      ).catch((error: unknown) =>
        log.error("Could not save the result of an audited call; its entry remains STARTED", {
          entry: String(id),
          method: entry.method,
          result: note.result ?? result,
          ...outcome,
          error,
        }),
      );
    }
  };
}

/** Extracts the audit fields from a request, using the field names that all admin services share. */
function describe(
  method: DescMethod,
  request: Message,
  tenant: string | undefined,
): { readonly resource: string; readonly dryRun: boolean; readonly detail: Record<string, JsonValue> } {
  const fields = request as CommonFields;
  const resource = hideIssuedTokens(resourceOf(fields)).slice(0, SHOWN_CHARACTERS);
  const redacted = clone(method.input, request);
  redact(reflect(method.input, redacted));
  // People paste a secret where its name belongs.
  const text = hideIssuedTokens(JSON.stringify(toReadable(method, redacted)));
  return {
    // A tenant may leave its own name out of a subscription's.
    resource:
      tenant === undefined
        ? resource
        : resource.replace(/^(?=subscriptions\/)/, `${formatTenantName(tenant)}/`),
    dryRun:
      fields.validateOnly === true || (method.input.field["dryRun"] !== undefined && fields.dryRun !== false),
    detail:
      text.length <= (tenant === undefined ? MAX_REQUEST_CHARACTERS : SHOWN_CHARACTERS)
        ? { request: JSON.parse(text) as JsonValue }
        : { requestBegins: text.slice(0, SHOWN_CHARACTERS), requestCharacters: text.length },
  };
}

interface CommonFields extends Message {
  readonly name?: string;
  readonly names?: readonly string[];
  readonly parent?: string;
  readonly subscription?: string | { readonly name: string };
  readonly subscriptionId?: string;
  readonly apiKeyId?: string;
  readonly sourceId?: string;
  readonly source?: { readonly name: string };
  readonly eventType?: string | { readonly name: string };
  readonly tenant?: { readonly name: string };
  readonly dryRun?: boolean;
  readonly validateOnly?: boolean;
}

function resourceOf(fields: CommonFields): string {
  const { name, names, parent, subscription, subscriptionId, eventType, tenant } = fields;
  if (typeof eventType === "object") return eventType.name;
  if (fields.apiKeyId !== undefined) return formatApiKeyName(fields.apiKeyId);
  if (fields.sourceId !== undefined) return sourceName(fields.sourceId);
  if (names?.length === 1) return names[0]!;
  if (subscriptionId !== undefined) return `${parent ? `${parent}/` : ""}subscriptions/${subscriptionId}`;
  return (
    name ??
    tenant?.name ??
    fields.source?.name ??
    parent ??
    (typeof subscription === "object" ? subscription.name : subscription) ??
    ""
  );
}

function redact(message: ReflectMessage): void {
  for (const field of message.fields.filter((each) => message.isSet(each))) {
    if (field.proto.options?.debugRedact === true) message.clear(field);
    else if (field.fieldKind === "message") redact(message.get(field));
  }
}

function toReadable(method: DescMethod, request: Message): JsonValue {
  try {
    return toJson(method.input, request);
  } catch {
    // An invalid timestamp or duration has no protobuf JSON form. The handler will reject it, so record its raw
    // numbers.
    const text = JSON.stringify(request, (key, value: unknown) => {
      if (key.startsWith("$")) return undefined;
      return typeof value === "bigint" ? String(value) : value;
    });
    return JSON.parse(text) as JsonValue;
  }
}

function entryNotWritten(cause: unknown): ConnectError {
  const problem =
    classify(cause) === "unavailable"
      ? `PostgreSQL ${conditionOf(cause)}`
      : "The audit entry could not be written";
  return toConnectError(
    {
      code: Code.Unavailable,
      reason: "DATABASE_UNAVAILABLE",
      message: isReadOnly(cause)
        ? "The database is read-only, so nothing was done. Retry once an operator has fixed that."
        : `${problem}, so nothing was done. Retry later.`,
      retryAfterMs: 1_000,
    },
    cause,
  );
}
