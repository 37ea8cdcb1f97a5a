import { Code } from "@connectrpc/connect";
import { type PullDeliveriesResponse } from "../gen/weir/v1/delivery_pb.ts";
import { weirErrorOf } from "../rpc/error.ts";

/**
 * Knows which fields a consumer's next call may have. During an upgrade, any call can reach an older server, which ignores
 * unknown fields in a binary request and rejects them in JSON. So only the last call counts.
 */
export interface ServerSupport {
  /** Whether the server knows what Weir 0.7 added: acknowledgements in a pull, runs, `waitOnly` and `moreDue`. */
  readonly isAtLeast07: boolean;
  /**
   * True until the server turns out to be older. The first call must already have the consumer's name, or Weir would list it
   * twice, and the call after a failure must name the wait that it has abandoned.
   */
  readonly mayBeCurrent: boolean;
  /** Whether the server can answer a wait with deliveries. */
  readonly handsOver: boolean;
  noteResponse(response: PullDeliveriesResponse): void;
  /** Returns true if the call may have failed on a field that the next call leaves out. */
  noteFailure(error: unknown): boolean;
}

export function createServerSupport(): ServerSupport {
  let version: "unknown" | "before 0.7" | "at least 0.7" = "unknown";
  let handsOver = false;
  return {
    get isAtLeast07() {
      return version === "at least 0.7";
    },
    get mayBeCurrent() {
      return version !== "before 0.7";
    },
    get handsOver() {
      return handsOver;
    },
    noteResponse(response) {
      handsOver = response.mayHandOver;
      version = response.acceptsAcks ? "at least 0.7" : "before 0.7";
    },
    noteFailure(error) {
      const mayBeOlder = version !== "before 0.7" && weirErrorOf(error)?.code === Code.InvalidArgument;
      version = mayBeOlder ? "before 0.7" : "unknown";
      handsOver = false;
      return mayBeOlder;
    },
  };
}
