import { Code, ConnectError } from "@connectrpc/connect";
import { INSTANCE_HEADER } from "../../lib/core/subscriptions/consumer.ts";
import { pause } from "../timers.ts";
import { VERSION } from "../version.ts";
import { type LeaseOptions } from "./leases.ts";

export { CLI_CONSUMER } from "../../lib/core/subscriptions/consumer.ts";

/** Weir lists a consumer for a minute after each call. */
const HEARTBEAT_MS = 15_000;
/** A report that fails is not repeated, so stopping takes at most this much longer during an outage. */
const REPORT_TIMEOUT_MS = 2_000;
/** A report that names a wait is worth repeating, because it may have met a dead connection from the transport's pool. */
const MAX_TRIES = 3;

/** The fields with which a consumer introduces itself. */
export interface Identity {
  readonly consumer: string;
  readonly client: string;
}

/** Tells Weir what a consumer's pulls cannot: that it is too busy to pull, or that it stops. Neither method rejects. */
export interface Presence {
  readonly identity: Identity;
  /** The request headers that tell this consumer from others with its name. */
  readonly headers: Readonly<Record<string, string>>;
  /** Sends heartbeats until `signal` aborts, except while `isWaiting`, since a wait is a sign of life itself. */
  keepAlive(isWaiting: () => boolean, signal: AbortSignal): Promise<void>;
  /** Weir also releases whatever it has leased to the wait that the stop has cancelled. */
  reportStop(abandonedWaitId?: bigint): Promise<void>;
}

export function createPresence(
  { service, subscription }: Pick<LeaseOptions, "service" | "subscription">,
  name: string = defaultName(),
): Presence {
  const identity = { consumer: name, client: `@weir/sdk ${VERSION}` };
  const headers = { [INSTANCE_HEADER]: crypto.getRandomValues(new Uint32Array(2)).join("-") };

  async function report(stopped: boolean, abandonedWaitId?: bigint, tries = 1): Promise<void> {
    try {
      await service.reportConsumer(
        { subscription, ...identity, stopped, ...(abandonedWaitId ? { abandonedWaitId } : {}) },
        { headers, timeoutMs: REPORT_TIMEOUT_MS },
      );
    } catch (error) {
      // Other reports can be lost. Weir 0.6 lacks this method, and any other fault also shows in the pulls.
      if (!abandonedWaitId || tries === MAX_TRIES) return;
      // With a transport that sends JSON, Weir 0.7 rejects the wait's id as an unknown field.
      const isRejected = ConnectError.from(error).code === Code.InvalidArgument;
      await report(stopped, isRejected ? undefined : abandonedWaitId, tries + 1);
    }
  }

  return {
    identity,
    headers,
    async keepAlive(isWaiting, signal) {
      for (;;) {
        await pause(HEARTBEAT_MS, signal);
        if (signal.aborted) return;
        if (!isWaiting()) await report(false);
      }
    },
    reportStop: (abandonedWaitId) => report(true, abandonedWaitId),
  };
}

interface NodeGlobals {
  readonly process: { readonly pid: number; getBuiltinModule(id: "os"): { hostname(): string } };
}

/** The host and process id, or a random name in a runtime without them, such as a browser. */
function defaultName(): string {
  try {
    const { process } = globalThis as unknown as NodeGlobals;
    return `${process.getBuiltinModule("os").hostname().slice(0, 80)}:${process.pid}`;
  } catch {
    return `consumer-${Math.random().toString(36).slice(2, 8)}`;
  }
}
