/** What a worker knows about one of its leases. Times are on the clock of `performance.now()`. */
export interface LeaseTimer {
  /** When the statement that last renewed the lease began, so that the lease ends here no later than in the database. */
  readonly renewedAt: number;
  /** The lease has not run out. */
  readonly isValid: boolean;
  /** A statement that began at this time found that no other worker has claimed the queue. */
  confirm(startedAt: number, isRenewed: boolean): void;
  stop(): void;
}

/** @param onLost is called if nothing confirms the lease for its whole length, so that another worker may have the queue. */
export function createLeaseTimer(leaseMs: number, claimedAt: number, onLost: () => void): LeaseTimer {
  let [renewedAt, confirmedAt] = [claimedAt, claimedAt];
  const start = () => setTimeout(onLost, confirmedAt + leaseMs - performance.now()).unref();
  let timer = start();
  return {
    get renewedAt() {
      return renewedAt;
    },
    get isValid() {
      return performance.now() < renewedAt + leaseMs;
    },
    confirm(startedAt, isRenewed) {
      // A slow transaction can end after heartbeats that began later.
      confirmedAt = Math.max(confirmedAt, startedAt);
      if (isRenewed) renewedAt = Math.max(renewedAt, startedAt);
      clearTimeout(timer);
      timer = start();
    },
    stop: () => clearTimeout(timer),
  };
}
