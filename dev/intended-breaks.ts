/** Replaces a text in a file of the latest release. */
export interface Edit {
  readonly file: string;
  readonly from: string;
  readonly to: string;
}

/** A change that breaks the API or a documented program of the latest release on purpose. */
export interface IntendedBreak {
  /** The opening words of its upgrade step in the changelog. */
  readonly step: string;
  /** What `buf breaking` reports for it, without the positions. */
  readonly api?: readonly string[];
  /** The upgrade step, applied to the release's documented programs. They must then pass. */
  readonly edits?: readonly Edit[];
}

/** The only exceptions to the comparisons with the latest release. Empty the list when you add a release to releases.ts. */
export const INTENDED_BREAKS: readonly IntendedBreak[] = [
  {
    step: "If your code names `CIRCUIT_STATE_HALF_OPEN`",
    api: ['Previously present enum value "3" on enum "CircuitState" was deleted.'],
  },
  {
    step: "If your code reads a dead letter's `expire_time`",
    api: ['Previously present field "22" with name "expire_time" on message "DeadLetter" was deleted.'],
  },
  {
    step: "If you run `weir deliveries pull` with its output in a pipe",
    edits: [
      { file: "docs/guides/fairness.md", from: "pull mails --limit 2", to: "pull mails --limit 2 --ack" },
    ],
  },
  {
    step: "If a script runs `weir stats`",
    edits: [
      { file: "docs/guides/search.md", from: "--by data.currency", to: "--by data.currency || [ $? = 4 ]" },
    ],
  },
  {
    step: "If you use Kafka or outboxes, and a script restores Weir's database",
    edits: [
      {
        file: "docs/operating/restore.md",
        from: "weir restore --erased",
        to: "weir restore --take-over --erased",
      },
      // A rehearsal has no `--take-over`, so it gets no hold.
      {
        file: "docs/getting-started/backup.md",
        from: "Tenants' access, webhooks, pulls and retention are on hold after a restore, since …\n",
        to: "",
      },
    ],
  },
];
