/** What `weir doctor` or a status check has found. It never contains a secret. */
export interface Finding {
  /** What was checked, such as "PostgreSQL version". */
  readonly check: string;
  /** With a problem, Weir does not work or could lose events. A warning needs action soon, and a note is for information. */
  readonly status: "ok" | "note" | "warning" | "problem";
  /** A few words that sum up the message, without a full stop. */
  readonly title?: string;
  /** The facts, in sentences. */
  readonly message: string;
  /** What to do, in sentences. */
  readonly remedy?: string;
  /** The steps that Weir can take for the operator. They come after the remedy. */
  readonly actions?: readonly Action[];
}

/** A step that the CLI shows as a command, and the console as a link. weir.admin.v1.FindingAction describes the fields. */
export interface Action {
  readonly purpose: string;
  readonly command: string;
  /** Left out if only the command can do it. */
  readonly kind?:
    | "VIEW"
    | "VIEW_RECOVERIES"
    | "EDIT"
    | "RESUME"
    | "RETRY_NOW"
    | "RECOVER"
    | "CANCEL"
    | "RESET_OFFSETS"
    | "DELETE";
  /** The default is the finding's resource. */
  readonly resource?: string;
}

type Text = Pick<Finding, "message" | "remedy" | "actions">;

/** The remedy and the actions in sentences. The last command has no punctuation around it, so that it can be copied. */
export function adviceOf({ remedy, actions = [] }: Omit<Text, "message">): string {
  const steps = actions.map(({ purpose, command }, index) =>
    index === actions.length - 1 ? `${purpose}, run: ${command}` : `${purpose}, run \`${command}\`.`,
  );
  return [remedy, ...steps].filter(Boolean).join(" ");
}

/** The facts and the advice in one text. */
export function detailOf(finding: Text): string {
  return `${finding.message} ${adviceOf(finding)}`.trim();
}
