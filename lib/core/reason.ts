/**
 * Why something was rejected or failed. Errors (google.rpc.ErrorInfo.reason), metrics and dead letters share this
 * closed list.
 */
export const REASONS = [
  // Authentication and authorization
  "TOKEN_MISSING",
  "TOKEN_INVALID",
  "TOKEN_EXPIRED",
  "SCOPE_MISSING",
  "SOURCE_NOT_ALLOWED",
  "KEYS_UNAVAILABLE",
  "TOKEN_CAPACITY",
  "TOKEN_READ_ONLY",
  "TENANT_TOKEN_DENIED",
  "TENANT_TOKEN_REQUIRED",
  // The event
  "UNKNOWN_MODE",
  "MALFORMED",
  "INVALID_ATTRIBUTES",
  "INVALID_DATA",
  "TOO_LARGE",
  "TIME_OUT_OF_WINDOW",
  "DECODER_FAULT",
  "UNPERSISTABLE",
  "CONFLICT",
  // Publishing
  "PRODUCER_UNAVAILABLE",
  "PUBLISH_OUTCOME_UNKNOWN",
  // Reading
  "INVALID_NAME",
  "INVALID_PAGE_SIZE",
  "INVALID_PAGE_TOKEN",
  "INVALID_ORDER_BY",
  "INVALID_FILTER",
  "UPGRADE_IN_PROGRESS",
  "INVALID_AGGREGATION",
  "TOO_MANY_GROUPS",
  "GROUP_KEYS_TOO_LONG",
  "TOO_MANY_VALUES",
  "RESULT_TOO_LARGE",
  "PUBLIC_TYPES_CHANGED",
  "EVENT_NOT_FOUND",
  "DATABASE_UNAVAILABLE",
  "QUERY_TIMEOUT",
  "SEARCH_CAPACITY",
  "INVALID_CURSOR",
  "CURSOR_EXPIRED",
  "TAIL_CAPACITY",
  "DEAD_LETTER_NOT_FOUND",
  // For either event log.
  "KAFKA_UNAVAILABLE",
  // Administration
  "REPLAY_SET_UNSATISFIABLE",
  "REDRIVE_NOT_FOUND",
  "REDRIVE_OPEN",
  "REDRIVE_ENDED",
  "CONSUMER_NOT_FOUND",
  "CONSUMER_STOPPED",
  "GROUP_HAS_MEMBERS",
  "INVALID_TARGET",
  "NO_CHECKPOINTS",
  "OFFSETS_AHEAD",
  "RESTART_OPEN",
  "RESTART_ENDED",
  "ADMIN_CAPACITY",
  "OUTBOX_NOT_FOUND",
  "OUTBOX_UNAVAILABLE",
  "OUTBOX_IN_USE",
  "OUTBOX_ENTRY_NOT_FOUND",
  "OUTBOX_ENTRY_NOT_POISONED",
  // Subscriptions and deliveries
  "SUBSCRIPTION_NOT_FOUND",
  "SUBSCRIPTION_EXISTS",
  "SUBSCRIPTION_LIMIT",
  "TYPE_NOT_PUBLIC",
  "ETAG_MISMATCH",
  "WRONG_DESTINATION",
  "SECRET_KEY_MISSING",
  "PUBLIC_URL_MISSING",
  "TOO_MANY_SECRETS",
  "HANDSHAKE_FAILED",
  "CREDENTIALS_MISSING",
  "DELIVERY_NOT_FOUND",
  "DELIVERY_FINISHED",
  "TOO_MANY_DROPPED_DELIVERIES",
  "PULL_CAPACITY",
  "QUEUE_BUSY",
  "RECOVERY_NOT_FOUND",
  "RECOVERY_OPEN",
  "RECOVERY_ENDED",
  "RECOVERY_MAY_REPEAT",
  "CANCELLATION_NOT_RECORDED",
  // Erasure
  "ERASURE_NOT_FOUND",
  "ERASURE_ENDED",
  "ERASURE_COUNT_MISMATCH",
  "ERASURE_WOULD_CANCEL_DELIVERIES",
  "EVENT_ERASED",
  // Event types
  "EVENT_TYPE_NOT_FOUND",
  "EVENT_TYPE_DEPRECATED",
  "INVALID_SCHEMA",
  "SCHEMA_MISMATCH",
  "SCHEMA_MISSING",
  "SCHEMA_NOT_CHECKED",
  "UNREADABLE_PAYLOAD",
  "SCHEMA_TOO_COMPLEX",
  "SCHEMA_CAPACITY",
  "NO_JSON_EVENTS",
  // Tenants
  "INVALID_TENANT_ID",
  "TENANT_LIMIT",
  "TENANT_NOT_FOUND",
  "TENANT_TOKEN_NOT_FOUND",
  // API keys
  "API_KEY_NOT_FOUND",
  "API_KEY_EXISTS",
  "API_KEY_LIMIT",
  // Sources
  "SOURCE_NOT_FOUND",
  "SOURCE_EXISTS",
  "SOURCE_LIMIT",
  "SIGNATURE_MISSING",
  "SIGNATURE_MALFORMED",
  "SIGNATURE_MISMATCH",
  "HANDSHAKE_REJECTED",
  // Any request
  "INVALID_REQUEST",
  "UNIMPLEMENTED",
  "RESTORE_HOLD",
  "STAGE_UNSUPPORTED",
  "MESSAGE_TOO_LARGE",
  "UNSUPPORTED_MEDIA_TYPE",
  "METHOD_NOT_ALLOWED",
  "NOT_FOUND",
  "DEADLINE_EXCEEDED",
  "STREAM_CAPACITY",
  "BODY_CAPACITY",
  "CREDIT_EXCEEDED",
  "INVALID_SEQUENCE",
  "SHUTTING_DOWN",
  "CANCELLED",
  "INTERNAL",
] as const;

/** One of REASONS. */
export type Reason = (typeof REASONS)[number];

/** One problem with an input. All of an input's violations are reported together. */
export interface Violation {
  /** An attribute name ("time"), "data", or "" for the whole input. Each API prefixes its own field path. */
  readonly field: string;
  readonly reason: Reason;
  /** A sentence that says what is wrong and what to do. Never includes a payload. */
  readonly description: string;
  /** Machine-readable details, such as limit, actual and unit. */
  readonly metadata?: Readonly<Record<string, string>>;
}

/** A value, or every violation that was found. */
export type Result<T> =
  | { readonly ok: true; readonly value: T }
  | { readonly ok: false; readonly violations: readonly [Violation, ...Violation[]] };
