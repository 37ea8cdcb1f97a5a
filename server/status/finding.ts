/** Something that an operator should know. weir.admin.v1.Finding describes the fields. */
export interface Finding {
  /** Such as "STORING_STOPPED". Together with `resource`, it identifies the finding for as long as it lasts. */
  readonly code: string;
  readonly severity: "problem" | "warning" | "note";
  /** Such as "subscriptions/orders", or empty for the whole installation. */
  readonly resource: string;
  readonly title: string;
  /** It is published in alerts, so it has no payload, address or text from another system. */
  readonly detail: string;
  /** What another system said, such as a receiver. Only operators see it. */
  readonly lastError?: string;
  /** Its row in `weir status`. The default is `resource`, or else the name of its check. */
  readonly part?: string;
}

/** A row of `weir status` for a part that has no finding. weir.admin.v1.PartSummary describes the fields. */
export interface Summary {
  readonly part: string;
  readonly detail: string;
  readonly skipped?: boolean;
}

/** The result of a check that has more to say than its findings. */
export interface Report {
  readonly findings: readonly Finding[];
  readonly summaries: readonly Summary[];
  /** The resources that may have a problem or warning which it left out or could not see. Their alerts stay open. */
  readonly omitted?: readonly string[];
}

/** What the checks found. */
export interface Judgement {
  /** The findings by the name of their check. A check that could not run is missing, and one that found nothing is empty. */
  readonly findings: ReadonlyMap<string, readonly Finding[]>;
  /** Each check's {@link Report.omitted}, by its name. */
  readonly omitted: ReadonlyMap<string, ReadonlySet<string>>;
}
