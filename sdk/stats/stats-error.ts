import { brand } from "../brand.ts";

/** The error with which `stats` rejects if you have to change the query. */
export class StatsError extends Error {
  static {
    brand(this, "StatsError");
  }

  override readonly name = "StatsError";
  /** INVALID_QUERY if a field or the time zone cannot be used, or TOO_MANY_GROUPS if the result would be too large. */
  readonly reason: "INVALID_QUERY" | "TOO_MANY_GROUPS";

  constructor(reason: StatsError["reason"], message: string) {
    super(message);
    this.reason = reason;
  }
}
