// What the CLI and the console both say about a backlog.

/** What the failure reason EXPIRED means. */
export const WHY_EXPIRED =
  "It waited longer than its subscription's maximum age, or than Weir keeps any delivery waiting.";
