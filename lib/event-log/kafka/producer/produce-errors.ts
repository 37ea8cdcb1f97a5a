/** What a partition's error code in a Produce response means for its records. */
export interface ProduceError {
  /** The error's name in the Kafka protocol. */
  readonly name: string;
  /** "no": definitely not written. "maybe": possibly in the log. */
  readonly written: "no" | "maybe";
  /** The cause of a permanent rejection, or undefined if the error is transient and the records should be resent. */
  readonly rejection: "TOO_LARGE" | "REJECTED" | undefined;
  /** A single record may have caused the error for the whole batch. */
  readonly isRecordSpecific: boolean;
  /** The topic or partition does not exist (yet). */
  readonly missing: boolean;
  /** The broker does not lead the partition, or not yet. */
  readonly isLeaderChange: boolean;
}

/**
 * The errors that a Produce response can carry (Kafka protocol guide, Error codes). Whether each implies an append
 * follows Kafka's ReplicaManager and UnifiedLog. An unlisted code is treated as possibly written.
 */
const ERRORS: ReadonlyMap<number, ProduceError> = new Map([
  [2, transient("CORRUPT_MESSAGE")],
  [3, { ...transient("UNKNOWN_TOPIC_OR_PARTITION"), missing: true }],
  [5, transient("LEADER_NOT_AVAILABLE")],
  [6, { ...transient("NOT_LEADER_OR_FOLLOWER"), isLeaderChange: true }],
  [7, maybeWritten("REQUEST_TIMED_OUT")],
  [10, recordSpecific("MESSAGE_TOO_LARGE", "TOO_LARGE")],
  [17, permanent("INVALID_TOPIC_EXCEPTION")],
  [18, recordSpecific("RECORD_LIST_TOO_LARGE", "TOO_LARGE")],
  [19, transient("NOT_ENOUGH_REPLICAS")],
  [20, maybeWritten("NOT_ENOUGH_REPLICAS_AFTER_APPEND")],
  [29, permanent("TOPIC_AUTHORIZATION_FAILED")],
  [31, permanent("CLUSTER_AUTHORIZATION_FAILED")],
  [32, recordSpecific("INVALID_TIMESTAMP", "REJECTED")],
  [44, permanent("POLICY_VIOLATION")],
  [45, transient("OUT_OF_ORDER_SEQUENCE_NUMBER")],
  [47, transient("INVALID_PRODUCER_EPOCH")],
  [56, maybeWritten("KAFKA_STORAGE_ERROR")],
  [59, transient("UNKNOWN_PRODUCER_ID")],
  [87, recordSpecific("INVALID_RECORD", "REJECTED")],
  [90, transient("PRODUCER_FENCED")],
]);

/** Classifies a non-zero error code. */
export function produceError(code: number): ProduceError {
  return ERRORS.get(code) ?? maybeWritten(`error code ${code}`);
}

function transient(name: string): ProduceError {
  return {
    name,
    written: "no",
    rejection: undefined,
    isRecordSpecific: false,
    missing: false,
    isLeaderChange: false,
  };
}

function maybeWritten(name: string): ProduceError {
  return { ...transient(name), written: "maybe" };
}

function permanent(name: string): ProduceError {
  return { ...transient(name), rejection: "REJECTED" };
}

function recordSpecific(name: string, rejection: "TOO_LARGE" | "REJECTED"): ProduceError {
  return { ...transient(name), rejection, isRecordSpecific: true };
}
