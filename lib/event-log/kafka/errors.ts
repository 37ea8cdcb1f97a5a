import { EventLogError } from "../errors.ts";

/** A request to Kafka failed. */
export class KafkaError extends EventLogError {
  override readonly name = "KafkaError";
}

/** The error codes of a request for which the login lacks a permission (Kafka protocol guide, Error codes). */
const DENIALS: ReadonlySet<unknown> = new Set([
  29, // TOPIC_AUTHORIZATION_FAILED
  30, // GROUP_AUTHORIZATION_FAILED
  31, // CLUSTER_AUTHORIZATION_FAILED
]);

/** The error codes of a request that is not allowed. */
const REFUSALS: ReadonlySet<unknown> = new Set([
  ...DENIALS,
  40, // INVALID_CONFIG
  42, // INVALID_REQUEST
  44, // POLICY_VIOLATION
]);

/** Whether the brokers refused a request because of an ACL or a policy, so that repeating it will not help. */
export function isRefusal(error: unknown): error is Error {
  return hasCode(error, REFUSALS);
}

/** Whether the brokers refused a request because of an ACL. */
export function isDenial(error: unknown): boolean {
  return hasCode(error, DENIALS);
}

function hasCode(error: unknown, codes: ReadonlySet<unknown>): boolean {
  if (!(error instanceof Error)) return false;
  // platformatic calls the error code `apiCode`, and kafkajs `code`.
  const { apiCode, code, errors } = error as { apiCode?: unknown; code?: unknown; errors?: unknown };
  return (
    codes.has(apiCode ?? code) ||
    hasCode(error.cause, codes) ||
    (Array.isArray(errors) && errors.some((each) => hasCode(each, codes)))
  );
}
