import { type Finding } from "#runtime/finding.ts";

/**
 * A finding that is tracked while it lasts. weir.admin.v1.Finding describes the fields. All but `lastError` is published
 * in alerts, so it has no payload, address or text from another system.
 */
export interface StatusFinding extends Omit<Finding, "check"> {
  /** Such as "STORING_STOPPED". Together with `resource`, it identifies the finding for as long as it lasts. */
  readonly code: string;
  readonly status: Exclude<Finding["status"], "ok">;
  /** Such as "subscriptions/orders", or empty for the whole installation. */
  readonly resource: string;
  readonly title: string;
  /** What another system said, such as a receiver. Only operators see it. */
  readonly lastError?: string;
  /** Since when it has been so, in microseconds since 1970, if Weir knows. */
  readonly since?: bigint | undefined;
  /** Its row in `weir status`. The default is `resource`, or else the name of its check. */
  readonly check?: string;
  /** How bad it is within its status. The default is 0. Alerts announce a lasting change, so keep it coarse. */
  readonly level?: number;
  /** When its newest case began, in milliseconds since 1970. Alerts announce new cases at a limited rate. */
  readonly newestAt?: number;
  /** The resource does its work, as a subscription does whose only failures are in the past. */
  readonly isWorking?: boolean;
  /** Set if it is about events that have not come: their filter. */
  readonly missingFilter?: string | undefined;
}

/** A {@link StatusFinding.level} that rises when a count reaches 10, 100, 1,000 and so on. */
export function levelOfCount(count: number | bigint): number {
  return String(count).length - 1;
}

/** A row of `weir status` for a part that has no finding. weir.admin.v1.PartSummary describes the fields. */
export interface Summary {
  readonly part: string;
  readonly detail: string;
  readonly skipped?: boolean;
}

/** The result of a check that has more to say than its findings. */
export interface Report {
  readonly findings: readonly StatusFinding[];
  readonly summaries: readonly Summary[];
  /** False if it may have left out or missed a problem or warning. None of its alerts is then resolved. The default is true. */
  readonly isComplete?: boolean;
  /**
   * Why part of the check could not be made, such as a log that does not respond. The check is then incomplete and shows as
   * skipped. After a minute it is a problem, unless the error is a RequestRefusedError, which means a missing permission.
   */
  readonly unchecked?: Error | undefined;
  /** The ids of the sources that seem to reject their providers' requests. That alone is too little for a finding. */
  readonly rejectingSources?: readonly string[];
}

/** The result of a check in its longer form. */
export function toReport(result: StatusFinding[] | Report): Report {
  return Array.isArray(result) ? { findings: result, summaries: [] } : result;
}

/** What the checks found. */
export interface Judgement {
  /** The findings by the name of their check. A check that could not run is missing, and one that found nothing is empty. */
  readonly findings: ReadonlyMap<string, readonly StatusFinding[]>;
  /** The checks that ran, and whose findings are complete. */
  readonly complete: ReadonlySet<string>;
}
