import { brand } from "../brand.ts";

/** The error with which `stats` rejects if you have to change the query. */
export class StatsError extends Error {
  static {
    brand(this, "StatsError");
  }

  override readonly name = "StatsError";
  /**
   * INVALID_QUERY if a part of the query cannot be used, TOO_MANY_GROUPS if the result would be too large, or TOO_MANY_VALUES if
   * `distinct` finds too many values.
   */
  readonly reason: "INVALID_QUERY" | "TOO_MANY_GROUPS" | "TOO_MANY_VALUES";

  constructor(reason: StatsError["reason"], message: string) {
    super(message);
    this.reason = reason;
  }
}
