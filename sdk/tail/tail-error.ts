import { type Reason } from "../../lib/core/reason.ts";
import { brand } from "../brand.ts";
import { type WeirError } from "../rpc/error.ts";

/** Ends a tail when reconnecting would not help, because the request, token or cursor is invalid. */
export class TailError extends Error {
  static {
    brand(this, "TailError");
  }

  override readonly name = "TailError";
  /**
   * Weir's reason, such as INVALID_FILTER, SCOPE_MISSING or CURSOR_EXPIRED, or undefined if the error did not come from
   * Weir.
   */
  readonly reason: Reason | (string & {}) | undefined;
  /** For CURSOR_EXPIRED, the oldest valid cursor. Earlier events are gone. */
  readonly oldestCursor: string | undefined;
  /** The full error, with every violation. */
  readonly answer: WeirError;

  constructor(answer: WeirError) {
    super(answer.message);
    this.reason = answer.reason;
    this.oldestCursor = answer.metadata["oldest_cursor"];
    this.answer = answer;
  }
}
