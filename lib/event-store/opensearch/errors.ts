import { StoreUnavailableError } from "#core/store/store.ts";
import { weirCommand } from "#runtime/installation.ts";

/** How OpenSearch describes the failure of a request, a shard or a document. */
export interface Failure {
  readonly type?: string;
  readonly reason?: string | null;
  readonly index?: string;
  readonly root_cause?: readonly Failure[];
  readonly caused_by?: Failure;
}

/** OpenSearch rejected a request as invalid. Repeating it will not help. */
export class OpenSearchError extends Error {
  override readonly name = "OpenSearchError";
  /** The type of the root cause, such as "too_many_clauses". */
  readonly type: string;

  constructor(type: string, message: string) {
    super(message);
    this.type = type;
  }
}

/** The cluster cannot serve a request at the moment. The message says why. */
export class ClusterUnavailableError extends StoreUnavailableError {
  override readonly service = "OpenSearch";
}

/** An index that Weir created is not in the cluster. */
export class MissingIndexError extends ClusterUnavailableError {
  override readonly clientMessage = `OpenSearch lacks an index that this request needs. Events are still being accepted. If this persists, \`${weirCommand("doctor")}\` names the index and says how to repair it.`;

  constructor(index: string) {
    super(
      `OpenSearch has no index ${index}. Check WEIR_OPENSEARCH_URL, or see docs/operating/opensearch.md#repair.`,
    );
  }
}

/** The cluster's settings forbid a query that a filter needs. */
class ForbiddenQueryError extends ClusterUnavailableError {
  override readonly clientMessage =
    "OpenSearch rejects filters with ranges, prefixes and wildcards, until an operator sets search.allow_expensive_queries to true.";
}

/** The cluster has no room for a request or a document at the moment. It did nothing with it. */
export class OverloadedError extends ClusterUnavailableError {}

/** A request is larger than the cluster, or a proxy before it, accepts. */
export class RequestTooLargeError extends ClusterUnavailableError {
  constructor() {
    super(
      "A request is too large for OpenSearch. Raise http.max_content_length, or the limit of a proxy before it, to at least 10 MiB.",
    );
  }
}

const MAX_REASON_LENGTH = 300;
/** Failures of the cluster's state that have the status of an invalid request. */
const STATE_FAILURES: ReadonlySet<string> = new Set(["index_closed_exception", "validation_exception"]);

/**
 * Converts a failure to an error. Only an invalid request is an {@link OpenSearchError}. Everything else, such as
 * overload, a full disk, a missing shard or a refused login, is a StoreUnavailableError.
 */
export function toError(status: number, failure: Failure = {}): Error {
  const cause = failure.root_cause?.[0] ?? failure;
  const { type = `HTTP status ${status}`, index } = cause;
  const reason = cause.reason ?? "";
  if (type === "index_not_found_exception") return new MissingIndexError(index ?? "for these events");
  if (status === 401)
    return new ClusterUnavailableError("OpenSearch refused the login. Check the WEIR_OPENSEARCH_ settings.");
  if (status === 413) return new RequestTooLargeError();
  const detail = reason === "" ? type : `${type}: ${reason.slice(0, MAX_REASON_LENGTH)}`;
  if (reason.includes("search.allow_expensive_queries")) return new ForbiddenQueryError(detail);
  if (status === 400 && !STATE_FAILURES.has(type))
    return new OpenSearchError(type, `OpenSearch rejected a request (${detail}).`);
  const message = `OpenSearch cannot serve the request (${detail}).`;
  return status === 429 ? new OverloadedError(message) : new ClusterUnavailableError(message);
}
