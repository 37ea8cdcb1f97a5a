import { type Reason } from "../../core/reason.ts";
import { type WeirError } from "../rpc/error.ts";

/** What a tail ends with where going on by itself would not help: the request, the token or its cursor is at fault. */
export class TailError extends Error {
  override readonly name = "TailError";
  /** Weir's reason, such as INVALID_FILTER, SCOPE_MISSING or CURSOR_EXPIRED; undefined where the answer was not Weir's. */
  readonly reason: Reason | (string & {}) | undefined;
  /** With CURSOR_EXPIRED: the oldest cursor that works. What was before it is gone. */
  readonly oldestCursor: string | undefined;
  /** The whole answer, with every violation. */
  readonly answer: WeirError;

  constructor(answer: WeirError) {
    super(answer.message);
    this.reason = answer.reason;
    this.oldestCursor = answer.metadata["oldest_cursor"];
    this.answer = answer;
  }
}
