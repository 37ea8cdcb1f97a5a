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
  /** Whether the server can keep a wait between two calls. */
  readonly keepsWaits: boolean;
  /** The consumer's version, or "" for a while after a server has rejected it, as Weir 0.8 does in JSON. */
  consumerVersion(): string;
  noteResponse(response: PullDeliveriesResponse): void;
  /** Returns true if the call may have failed on a field that the next call leaves out. */
  noteFailure(error: unknown): boolean;
}

const NO_CONSUMER_VERSION_MS = 60_000;

export function createServerSupport(consumerVersion = ""): ServerSupport {
  let version: "unknown" | "before 0.7" | "at least 0.7" = "unknown";
  let handsOver = false;
  let keepsWaits = false;
  let sentVersion = "";
  let noVersionUntil = 0;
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
    get keepsWaits() {
      return keepsWaits;
    },
    consumerVersion: () => (sentVersion = performance.now() < noVersionUntil ? "" : consumerVersion),
    noteResponse(response) {
      [handsOver, keepsWaits] = [response.mayHandOver, response.mayKeepWait];
      version = response.acceptsAcks ? "at least 0.7" : "before 0.7";
    },
    noteFailure(error) {
      const mayBeOlder = version !== "before 0.7" && weirErrorOf(error)?.code === Code.InvalidArgument;
      // The newest field goes first, so that the next call still has the consumer's name.
      const mayBeBefore09 = mayBeOlder && !keepsWaits;
      if (mayBeBefore09 && sentVersion !== "") noVersionUntil = performance.now() + NO_CONSUMER_VERSION_MS;
      version = mayBeBefore09 && sentVersion === "" ? "before 0.7" : "unknown";
      [handsOver, keepsWaits] = [false, false];
      return mayBeOlder;
    },
  };
}
