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
    step: "Dead letters and outboxes make a sum",
    // The examples share a dead letter that another page needs unresolved. With a type, it belongs to none of their sums.
    edits: [
      {
        file: "test/docs/guides.suite.ts",
        from: '"id": "invoice-42", "type": ',
        to: '"id": "invoice-42", "type": "invoice.sent", "data": ',
      },
    ],
  },
  {
    step: "`ListProblems` is gone",
    api: [
      'Previously present RPC "ListProblems" on service "StatusService" was deleted.',
      'Previously present message "ListProblemsRequest" was deleted from file.',
      'Previously present message "ListProblemsResponse" was deleted from file.',
      'Previously present message "Problem" was deleted from file.',
    ],
  },
];
