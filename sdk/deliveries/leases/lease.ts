import { type Receipt, type ResultQueue } from "./result-queue.ts";

/** A pulled delivery's lease, which is extended until it has a result or is abandoned. No method rejects. */
export interface Lease {
  /** Why the lease has ended without a result: it was abandoned or interrupted, or has ended by Weir's word or by the local clock. */
  readonly endReason: Error | undefined;
  /** Whether Weir has asked not to begin the delivery, because it is being cancelled or the subscription is paused. */
  readonly isUnwanted: boolean;
  /** Returns the signal that aborts with `endReason`. */
  signal(): AbortSignal;
  /**
   * Since when the lease is known to hold, by `performance.now()`. It is Infinity if its time may be up, and an
   * extension is then under way.
   */
  confirmedAt(): number;
  ack(isSkipped: boolean): Promise<void>;
  /** Gives the delivery back without using an attempt. */
  release(): Promise<void>;
  /** Lets the lease expire. A result can still be sent. */
  abandon(reason: Error): void;
  /** Sets `endReason` to stop the handler, but keeps extending the lease, because an expiry would use an attempt. */
  interrupt(reason: Error): void;
}

/** The earliest start of a call's leases, by `performance.now()`, and how long the event loop was blocked during it. */
export interface CallTimes {
  readonly sentAt: number;
  readonly blockedMs: number;
  /** How long the server had held the leases for this consumer before the call arrived, after a handover between two calls. */
  readonly keptMs: number;
}

/** The leases of one pull. The callbacks get an index into `ackIds`. */
export interface PulledLeases {
  readonly ackIds: readonly string[];
  readonly leaseMs: number;
  readonly pull: CallTimes;
  readonly mayDelayAcks: boolean;
  /** Called once for each lease that is lost. */
  readonly onLoss: (index: number, message: string) => void;
  /** Called if a postponement is refused, and becomes a failed attempt. */
  readonly onRefusal: (index: number, error: Error) => void;
}

/** Acts on the leases of one pull, which are extended together. */
export interface LeaseGroup extends Pick<Lease, "confirmedAt"> {
  remainingMs(): number;
  /** Stops extending a lease, sends a result, and reports the loss if that came too late. */
  end(lease: HeldLease, sendResult: (deadline: number) => Promise<Receipt>): Promise<void>;
  /** Stops extending a lease, and interrupts it. */
  drop(lease: HeldLease, reason: Error): void;
  /** Ends a lease and reports the loss, because Weir says that it has ended. */
  lose(lease: HeldLease): void;
  readonly acks: ResultQueue;
  readonly releases: ResultQueue;
}

/** The lease keeper's own leases. They share their methods, because closures for each delivery slow a busy consumer down. */
export class HeldLease implements Lease {
  readonly ackId: string;
  readonly pulled: PulledLeases;
  readonly group: LeaseGroup;
  endReason: Error | undefined;
  isUnwanted = false;
  #controller: AbortController | undefined;

  constructor(ackId: string, pulled: PulledLeases, group: LeaseGroup) {
    this.ackId = ackId;
    this.pulled = pulled;
    this.group = group;
  }

  signal(): AbortSignal {
    return (this.#controller ??= new AbortController()).signal;
  }

  confirmedAt(): number {
    return this.group.confirmedAt();
  }

  ack(isSkipped: boolean): Promise<void> {
    const { ackId, pulled, group } = this;
    return group.end(this, (deadline) => group.acks.add(ackId, deadline, pulled.mayDelayAcks, isSkipped));
  }

  release(): Promise<void> {
    return this.group.end(this, (deadline) => this.group.releases.add(this.ackId, deadline));
  }

  abandon(reason: Error): void {
    this.group.drop(this, reason);
  }

  interrupt(reason: Error): void {
    (this.#controller ??= new AbortController()).abort((this.endReason ??= reason));
  }
}
