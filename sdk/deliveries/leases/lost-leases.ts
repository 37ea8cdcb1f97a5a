import { log, type LoggerOptions } from "../../logger.ts";

/** What a consumer knows about a lease that ended before Weir had its result. */
export interface LeaseLoss {
  readonly leaseMs: number;
  /** How long the event loop was blocked since the lease was last extended. */
  readonly blockedMs: number;
  /** Its time was up by the consumer's own clock. */
  readonly hasRunOut: boolean;
}

/** Names the likely cause of a lost lease, and the remedy. */
export function explainLoss({ leaseMs, blockedMs, hasRunOut }: LeaseLoss): string {
  if (!hasRunOut)
    return (
      "Weir ended the lease early, probably because the delivery was cancelled or its event was erased. " +
      "`weir deliveries get` shows what became of it."
    );
  const expired = `The lease of ${seconds(leaseMs)} expired, so the event may be handled again.`;
  const lengthen = "lengthen the lease with `weir subscriptions update ID --lease`";
  return blockedMs >= leaseMs / 3
    ? `${expired} The event loop was blocked for ${seconds(blockedMs)}. Move synchronous work to a worker thread, lower the concurrency, or ${lengthen}.`
    : `${expired} Weir could not be reached in time. Check the connection and \`weir status\`, or ${lengthen}.`;
}

function seconds(ms: number): string {
  return `${Math.round(ms / 100) / 10} s`;
}

/** Returns a function that logs lost leases. Hundreds can be lost at once, so those with the same message share a line. */
export function createLossLog(options: LoggerOptions): (delivery: string, message: string) => void {
  const counts = new Map<string, number>();
  return (delivery, message) => {
    counts.set(message, (counts.get(message) ?? 0) + 1);
    if (counts.get(message)! > 1) return;
    queueMicrotask(() => {
      const others = counts.get(message)! - 1;
      counts.delete(message);
      const lost = others === 0 ? delivery : `${delivery} and ${others} more`;
      log(options, "error", `lost the lease of ${lost}. ${message}`);
    });
  };
}
