import { ConnectError } from "@connectrpc/connect";
import { INSTANCE_HEADER } from "../../lib/core/subscriptions/consumer.ts";
import { weirErrorOf } from "../rpc/error.ts";
import { backoffMs, isRetryable } from "../rpc/retry.ts";
import { pause } from "../waits.ts";
import { VERSION } from "../version.ts";
import { type LeaseOptions } from "./leases/leases.ts";

export { CLI_CONSUMER } from "../../lib/core/subscriptions/consumer.ts";

/** Weir lists a consumer for a minute after each call. */
const HEARTBEAT_MS = 15_000;
/** One try of a report may take this long. */
const REPORT_TIMEOUT_MS = 2_000;
/** How long the report of a stop is repeated. Stopping takes at most this much longer during an outage. */
const STOP_REPORT_MS = 3_000;
const MIN_RETRY_MS = 100;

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
  /** Sends heartbeats until `signal` aborts, except while `isWaiting`, since a long poll is a sign of life itself. */
  keepAlive(isWaiting: () => boolean, signal: AbortSignal): Promise<void>;
  /** Tries for a few seconds, or until `signal` aborts. Weir also releases whatever it has leased to the long poll that the stop has cancelled. */
  reportStop(abandonedWaitId: bigint | undefined, signal: AbortSignal): Promise<void>;
}

export function createPresence(
  { service, subscription }: Pick<LeaseOptions, "service" | "subscription">,
  name: string = defaultName(),
): Presence {
  const identity = { consumer: name, client: `@weir/sdk ${VERSION}` };
  const headers = { [INSTANCE_HEADER]: crypto.getRandomValues(new Uint32Array(2)).join("-") };

  /** Resolves with the error if the report has failed. */
  async function report(
    fields: { readonly stopped: boolean; readonly abandonedWaitId?: bigint },
    timeoutMs: number,
  ): Promise<ConnectError | undefined> {
    try {
      await service.reportConsumer({ subscription, ...identity, ...fields }, { headers, timeoutMs });
      return undefined;
    } catch (error) {
      return ConnectError.from(error);
    }
  }

  async function reportStop(waitId: bigint | undefined, signal: AbortSignal): Promise<void> {
    const deadline = performance.now() + STOP_REPORT_MS;
    const remainingMs = (): number => Math.floor(deadline - performance.now());
    const fields = { stopped: true, abandonedWaitId: waitId ?? 0n };
    for (let failures = 0; remainingMs() > 0 && !signal.aborted; failures += 1) {
      const error = await report(fields, Math.max(1, Math.min(REPORT_TIMEOUT_MS, remainingMs())));
      if (error === undefined) return;
      if (!isRetryable(weirErrorOf(error)!, { hasFreshTokens: true, hasSucceeded: true })) return;
      // The delay is at most half of what is left, so that the last try comes shortly before the deadline.
      await pause(Math.min(backoffMs(failures), Math.max(remainingMs() / 2, MIN_RETRY_MS)), signal);
    }
  }

  return {
    identity,
    headers,
    async keepAlive(isWaiting, signal) {
      for (;;) {
        await pause(HEARTBEAT_MS, signal);
        if (signal.aborted) return;
        // A heartbeat can be lost. Any fault that matters also shows in the pulls.
        if (!isWaiting()) await report({ stopped: false }, REPORT_TIMEOUT_MS);
      }
    },
    reportStop,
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
