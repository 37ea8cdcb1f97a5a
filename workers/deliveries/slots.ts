import { MAX_TENANT_IN_FLIGHT } from "#core/tenants/limits.ts";

import { takeFirst } from "./take-first.ts";

/** Who holds slots: a tenant for all its webhooks, by its id, or one of the operator's webhooks, by its key. */
export type SlotOwner = string | number;

/** A worker's bounded share of connections for one lane. */
export interface SlotPool {
  /**
   * Whether an owner may take more slots. If not, `onFree` is called once, when slots are released and it is among the
   * longest waiting. An owner may have only as many slots as remain free, so a few stuck endpoints cannot take them all.
   *
   * @param isIdle the webhook has no request in flight. It may then exceed its tenant's limit, so that a tenant's stuck
   * endpoints do not stop its others.
   */
  isAvailable(owner: SlotOwner, onFree: () => void, isIdle?: boolean): boolean;
  acquire(owner: SlotOwner, slots: number): void;
  release(owner: SlotOwner, slots: number): void;
  readonly used: number;
}

/** A request takes one slot for each 256 KiB of its payload, so the pool also limits memory. */
const SLOT_BYTES = 256 * 1024;

/** Waking every waiting webhook after every request would cost more than the requests. */
const WOKEN_AT_ONCE = 8;

/** The slots that a request with this payload takes. */
export function slotsFor(payloadBytes: number): number {
  return Math.max(1, Math.ceil(payloadBytes / SLOT_BYTES));
}

/** @param reserved every owner may have this many slots, even if the pool is exhausted. */
export function createSlotPool(capacity: number, reserved: number): SlotPool {
  let used = 0;
  const takenBy = new Map<SlotOwner, number>();
  const waiting = new Set<() => void>();
  return {
    get used() {
      return used;
    },
    isAvailable(owner, onFree, isIdle = false) {
      const taken = takenBy.get(owner) ?? 0;
      const isAtLimit = typeof owner === "string" && taken >= MAX_TENANT_IN_FLIGHT && !isIdle;
      if (!isAtLimit && (taken < reserved || taken < capacity - used)) return true;
      waiting.add(onFree);
      return false;
    },
    acquire(owner, slots) {
      used += slots;
      takenBy.set(owner, (takenBy.get(owner) ?? 0) + slots);
    },
    release(owner, slots) {
      used -= slots;
      const taken = takenBy.get(owner)! - slots;
      if (taken > 0) takenBy.set(owner, taken);
      else takenBy.delete(owner);
      // In order of arrival. Those that still get nothing join the end again.
      for (const onFree of takeFirst(waiting, WOKEN_AT_ONCE)) onFree();
    },
  };
}
