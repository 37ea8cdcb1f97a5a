/** Replaces a text in a file of the latest release. */
export interface Edit {
  readonly file: string;
  readonly from: string;
  readonly to: string;
}

/** A change that breaks the API or a documented program of the latest release on purpose. */
export interface IntendedBreak {
  /** The opening words of its row on the next release's upgrade page. */
  readonly step: string;
  /** What `buf breaking` reports for it, without the positions. */
  readonly api?: readonly string[];
  /** The upgrade step, applied to the release's documented programs. They must then pass. */
  readonly edits?: readonly Edit[];
}

/** The only exceptions to the comparisons with the latest release. Empty the list when you add a release to releases.ts. */
export const INTENDED_BREAKS: readonly IntendedBreak[] = [
  {
    step: "Weir needs Node.js 26",
    edits: [{ file: "test/docs/tutorials.release.test.ts", from: "node --import tsx ", to: "node " }],
  },
  {
    step: "A webhook's `secret_url` is optional",
    api: [
      'Field "11" with name "secret_url" on message "Webhook" changed cardinality from "optional with implicit presence" to "optional with explicit presence".',
    ],
  },
  {
    step: "The RPC `StartRecovery` is gone",
    api: [
      'Previously present RPC "StartRecovery" on service "DeliveryService" was deleted.',
      'Previously present message "StartRecoveryRequest" was deleted from file.',
      'Previously present message "StartRecoveryResponse" was deleted from file.',
    ],
  },
  {
    step: "The response fields `accepts_acks`",
    api: [
      'Previously present field "4" with name "accepts_acks" on message "PullDeliveriesResponse" was deleted.',
      'Previously present field "11" with name "accepts_backoff" on message "PullDeliveriesResponse" was deleted.',
      'Previously present field "4" with name "selection_applied" on message "ListDeliveriesResponse" was deleted.',
    ],
  },
  {
    step: "The `warnings` that were always empty",
    api: [
      'Previously present field "2" with name "warnings" on message "BatchCreateEventsResponse" was deleted.',
      'Previously present field "5" with name "warnings" on message "StreamEventsResponse" was deleted.',
      'Previously present field "2" with name "warnings" on message "GetSubscriptionResponse" was deleted.',
      'Previously present field "3" with name "warnings" on message "CreateViewerTokenResponse" was deleted.',
      'Previously present field "3" with name "warnings" on message "StartErasureResponse" was deleted.',
      'Previously present field "6" with name "warnings" on message "ResolveDeadLettersResponse" was deleted.',
    ],
  },
];
