import { fromJsonString, type JsonValue, type Message, type MessageInitShape } from "@bufbuild/protobuf";
import { type Client } from "@connectrpc/connect";
import { AccountingService } from "./gen/weir/admin/v1/accounting_pb.ts";
import { ApiKeyService } from "./gen/weir/admin/v1/api_key_pb.ts";
import { AuditService } from "./gen/weir/admin/v1/audit_pb.ts";
import { ConsumerAdminService, type RestartConsumerRequestSchema } from "./gen/weir/admin/v1/consumer_pb.ts";
import { DeadLetterAdminService } from "./gen/weir/admin/v1/dead_letter_pb.ts";
import { type ErasedItem, ErasedItemSchema, ErasureService } from "./gen/weir/admin/v1/erasure_pb.ts";
import { OutboxAdminService } from "./gen/weir/admin/v1/outbox_pb.ts";
import { StatusService } from "./gen/weir/admin/v1/status_pb.ts";
import { OverviewService } from "./gen/weir/v1/overview_pb.ts";
import { SourceService } from "./gen/weir/v1/source_pb.ts";
import { messageToJson } from "./rpc/json.ts";
import { createService } from "./rpc/service.ts";
import { type ClientOptions, createTransport } from "./rpc/transport.ts";

export { AccountingService, AuditService, ConsumerAdminService, DeadLetterAdminService, OverviewService };
export {
  type GetStorageResponse,
  type LossPeriod,
  type RowGroupAudit,
} from "./gen/weir/admin/v1/accounting_pb.ts";
export { type ApiKey, ApiKeyService } from "./gen/weir/admin/v1/api_key_pb.ts";
export { type AuditEntry } from "./gen/weir/admin/v1/audit_pb.ts";
export {
  type ClearedCheckpoint,
  type Consumer,
  type ConsumerRestart,
  ConsumerState,
  DesiredState,
  RestartStep,
  type Seek,
} from "./gen/weir/admin/v1/consumer_pb.ts";
export {
  type DeadLetter,
  DeadLetterState,
  type Redrive,
  RedriveState,
  ReplayAction,
  ReplayOutcome,
  type ReplayStep,
} from "./gen/weir/admin/v1/dead_letter_pb.ts";
export {
  type ErasedItem,
  type Erasure,
  ErasureService,
  ErasureState,
} from "./gen/weir/admin/v1/erasure_pb.ts";
export {
  type AbandonedDatabase,
  type Outbox,
  OutboxAdminService,
  type OutboxEntry,
  OutboxEntryState,
  RelayState,
} from "./gen/weir/admin/v1/outbox_pb.ts";
export {
  type Finding,
  type FindingAction,
  FindingActionKind,
  FindingSeverity,
  type GetStatusResponse,
  type PartSummary,
  StatusService,
} from "./gen/weir/admin/v1/status_pb.ts";
export { Provider } from "./gen/weir/v1/signature_pb.ts";
export { type Rejection, type Source, SourceService } from "./gen/weir/v1/source_pb.ts";
export { type WeirClientOptions } from "./rpc/transport.ts";

/** The position to which RestartConsumer resets a consumer group's offsets. */
export type RestartTarget = NonNullable<MessageInitShape<typeof RestartConsumerRequestSchema>["target"]>;

/** Weir's services for operators. They have their own entry point so that a page loads only what it uses. */
export interface WeirAdminClient {
  /** Proves that every event is accounted for, and measures the store: auditLog, acknowledgeLoss, getStorage. */
  readonly accounting: Client<typeof AccountingService>;
  /** Manages API keys: createApiKey, listApiKeys, deleteApiKey. Requires the scope `keys.read` or `keys.write`. */
  readonly apiKeys: Client<typeof ApiKeyService>;
  /** Reads the audit log of admin actions: listAuditEntries. */
  readonly audit: Client<typeof AuditService>;
  /** Controls the consumer groups that store events: getConsumer, pauseConsumer, restartConsumer and others. */
  readonly consumers: Client<typeof ConsumerAdminService>;
  /**
   * Handles records that could not be stored: listDeadLetters, getDeadLetter, replayDeadLetters, resolveDeadLetters,
   * startRedrive and others.
   */
  readonly deadLetters: Client<typeof DeadLetterAdminService>;
  /** Erases the content of events: startErasure, getErasure and others. Requires the scope `events.erase`. */
  readonly erasures: Client<typeof ErasureService>;
  /** Inspects transactional outboxes: listOutboxes, listOutboxEntries, requeueOutboxEntries and others. */
  readonly outboxes: Client<typeof OutboxAdminService>;
  /** Summarizes recent traffic: getOverview. Requires the scope `events.read`. */
  readonly overview: Client<typeof OverviewService>;
  /**
   * Manages the URLs that receive providers' webhooks: createSource, listRejections and others. Requires the scope
   * `sources.read` or `sources.write`.
   */
  readonly sources: Client<typeof SourceService>;
  /** Reports Weir's health and current problems: getStatus. */
  readonly status: Client<typeof StatusService>;
}

/**
 * Creates a client for Weir's admin services. The token needs the scope `admin.read`, and `admin.write` to change
 * anything. Long-running reads, such as the offset audit (auditLog), need a longer `timeoutMs`. If you have a client
 * from `createWeirClient`, prefer its `admin()`, which returns an admin client.
 *
 * Throws a TypeError for an invalid option.
 *
 * @example
 * ```ts
 * const admin = createWeirAdminClient({ baseUrl: "http://127.0.0.1:8080", token });
 * const { deadLetters } = await admin.deadLetters.listDeadLetters({ reason: "MALFORMED" });
 * ```
 */
export function createWeirAdminClient(options: ClientOptions): WeirAdminClient {
  const transport = createTransport(options);
  return {
    accounting: createService(AccountingService, transport, options),
    apiKeys: createService(ApiKeyService, transport, options),
    audit: createService(AuditService, transport, options),
    consumers: createService(ConsumerAdminService, transport, options),
    deadLetters: createService(DeadLetterAdminService, transport, options),
    erasures: createService(ErasureService, transport, options),
    outboxes: createService(OutboxAdminService, transport, options),
    overview: createService(OverviewService, transport, options),
    sources: createService(SourceService, transport, options),
    status: createService(StatusService, transport, options),
  };
}

/**
 * Converts a message of an admin service to the JSON that the API uses, with default values included. Throws a TypeError
 * for any other message.
 */
export function toApiJson(message: Message): JsonValue {
  const services = [
    AccountingService,
    ApiKeyService,
    AuditService,
    ConsumerAdminService,
    DeadLetterAdminService,
    ErasureService,
    OutboxAdminService,
    OverviewService,
    SourceService,
    StatusService,
  ];
  return messageToJson(
    message,
    services.map(({ file }) => file),
    "a message of an admin service",
  );
}

/** Parses a line of `weir erasures export`, for applyErasedItems. Returns undefined if it is not a complete item. */
export function parseErasedItem(json: string): ErasedItem | undefined {
  try {
    const item = fromJsonString(ErasedItemSchema, json, { ignoreUnknownFields: true });
    return item.name !== "" && item.time !== undefined && item.eraseTime !== undefined ? item : undefined;
  } catch {
    return undefined;
  }
}
