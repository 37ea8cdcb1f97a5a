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
    step: "`CIRCUIT_STATE_HALF_OPEN`",
    api: ['Previously present enum value "3" on enum "CircuitState" was deleted.'],
  },
  {
    step: "A dead letter has no `expire_time`",
    api: ['Previously present field "22" with name "expire_time" on message "DeadLetter" was deleted.'],
  },
  {
    step: "`weir deliveries pull` does not acknowledge into a pipe",
    edits: [
      { file: "docs/guides/fairness.md", from: "pull mails --limit 2", to: "pull mails --limit 2 --ack" },
    ],
  },
  {
    step: "`weir stats` exits with 4",
    edits: [
      { file: "docs/guides/search.md", from: "--by data.currency", to: "--by data.currency || [ $? = 4 ]" },
    ],
  },
  {
    step: "Weir does not run on a restored copy",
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
