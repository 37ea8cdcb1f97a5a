/** What a partition's error code in a Produce response means for its records. */
export interface ProduceError {
  /** The protocol's name, for people. */
  readonly name: string;
  /** "no": certainly not written. "maybe": it may be on the log. */
  readonly written: "no" | "maybe";
  /** The record is refused for good and for this reason; undefined: the error passes, send again. */
  readonly rejection: "TOO_LARGE" | "REJECTED" | undefined;
  /** It may be the fault of one record of the batch, and the others are fine. */
  readonly isRecordSpecific: boolean;
  /** The topic, or the partition, is not there (yet). */
  readonly missing: boolean;
}

/**
 * The errors that a Produce response can carry (Kafka protocol guide, Error codes; what each says of the append was read
 * in Kafka's ReplicaManager and UnifiedLog). A code that is not here may mean anything.
 */
const ERRORS: ReadonlyMap<number, ProduceError> = new Map([
  [2, transient("CORRUPT_MESSAGE")],
  [3, { ...transient("UNKNOWN_TOPIC_OR_PARTITION"), missing: true }],
  [5, transient("LEADER_NOT_AVAILABLE")],
  [6, transient("NOT_LEADER_OR_FOLLOWER")],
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

/** What an error code other than 0 means. */
export function produceError(code: number): ProduceError {
  return ERRORS.get(code) ?? maybeWritten(`error code ${code}`);
}

function transient(name: string): ProduceError {
  return { name, written: "no", rejection: undefined, isRecordSpecific: false, missing: false };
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
