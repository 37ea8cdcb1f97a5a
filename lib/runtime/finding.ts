/** The result of one check of `weir doctor`. It never contains a secret. */
export type Finding = {
  /** What was checked, such as "PostgreSQL version". */
  readonly check: string;
  readonly message: string;
} & (
  | { readonly status: "ok" }
  /** Weir works, but the operator should know. */
  | { readonly status: "note"; readonly remedy?: string }
  /** Weir will not work, or could lose events. */
  | { readonly status: "problem"; readonly remedy: string }
);
