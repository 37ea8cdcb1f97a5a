import assert from "node:assert/strict";

import { type Event, type Sharing } from "./commands.ts";
import { type Delivery } from "./model-state.ts";

/** How far leases may run ahead of the rate. */
const BURST_MS = 100;

/**
 * What a pull subscription's limits and turns promise. It judges the leases that Weir has granted, and predicts neither which
 * group is next nor how many deliveries a pull gets.
 */
export class SharingPromises {
  private settings: Sharing;
  private readonly now: () => number;
  /** When each lease began, since the rate was last changed. */
  private leaseTimes: number[] = [];
  /** When the next lease would begin if all had been evenly spaced. */
  private evenlySpacedAt = 0;
  /** For each group that is waiting for its turn, the groups that were served meanwhile. */
  private readonly overtakers = new Map<string, Set<string>>();
  private latestTurn: string | undefined;

  /** @param now the database's time in milliseconds, which must stand still during a pull. */
  constructor(settings: Sharing, now: () => number) {
    this.settings = settings;
    this.now = now;
  }

  get hasLimit(): boolean {
    const { maxPerSecond, maxInFlight, maxInFlightPerGroup } = this.settings;
    return (maxPerSecond ?? maxInFlight ?? maxInFlightPerGroup) !== undefined;
  }

  /** How few deliveries a pull may read, because the limits would allow it no more. */
  get readSize(): number {
    const { maxPerSecond = Infinity, maxInFlight = Infinity, maxInFlightPerGroup } = this.settings;
    // A group may have only one place left.
    if (maxInFlightPerGroup !== undefined) return 1;
    return Math.min(maxInFlight, Math.floor((maxPerSecond * BURST_MS) / 1_000) + 1);
  }

  /** The longest that the rate may make a delivery wait from now. */
  get rateWaitMs(): number {
    return this.settings.maxPerSecond === undefined ? 0 : Math.max(0, this.evenlySpacedAt - this.now());
  }

  change(settings: Sharing): void {
    if (settings.maxPerSecond !== this.settings.maxPerSecond) this.leaseTimes = [];
    if (settings.fairBy !== this.settings.fairBy) this.overtakers.clear();
    this.settings = settings;
  }

  /** Erasure leaves no trace of a group, not even that it had the latest turn, so the turns may start afresh. */
  erase({ id }: Delivery): void {
    if (id === this.latestTurn) this.overtakers.clear();
  }

  /** The group of a delivery that is created now. */
  groupOf({ tenant, key }: Event): string {
    const { fairBy } = this.settings;
    return (fairBy && { "ext.tenant": tenant, subject: `key ${key}` }[fairBy]) ?? "none";
  }

  /** Whether another lease for this delivery's group stays within both limits on leases. */
  hasRoom(delivery: Delivery, inFlight: readonly Delivery[]): boolean {
    return (
      inFlight.length < (this.settings.maxInFlight ?? Infinity) && !this.isFull(delivery.group, inFlight)
    );
  }

  /** Notes which groups have a delivery that could be leased. Any other group loses its claim to a turn. */
  observeEligible(groups: ReadonlySet<string>, inFlight: readonly Delivery[]): void {
    for (const group of groups) if (!this.overtakers.has(group)) this.overtakers.set(group, new Set());
    for (const group of this.overtakers.keys())
      if (!groups.has(group) || this.isFull(group, inFlight)) this.overtakers.delete(group);
  }

  /** Checks that a new lease is within the limits. */
  observeLease(delivery: Delivery, inFlight: readonly Delivery[]): void {
    assert(this.hasRoom(delivery, inFlight), `${delivery.id} was leased, but too many are in flight.`);
    const [rate, now] = [this.settings.maxPerSecond, this.now()];
    if (rate === undefined) return;
    for (const [index, time] of this.leaseTimes.entries()) {
      const earlier = this.leaseTimes.length - index;
      assert(
        earlier * 1_000 <= rate * (now - time + BURST_MS),
        `${delivery.id} was leased after ${earlier} others within ${now - time} ms, at ${rate} a second.`,
      );
    }
    this.leaseTimes.push(now);
    this.evenlySpacedAt = Math.max(this.evenlySpacedAt, now) + 1_000 / rate;
  }

  /** Checks that a delivery's group is not served twice while another waits. An isolated delivery may come at any time. */
  observeTurn({ id, group, suspicion }: Delivery): void {
    this.overtakers.delete(group);
    if (this.settings.fairBy === undefined || suspicion === "isolated") return;
    this.latestTurn = id;
    for (const [waiting, served] of this.overtakers) {
      assert(!served.has(group), `${id} gave the group "${group}" a second turn while "${waiting}" waited.`);
      served.add(group);
    }
  }

  private isFull(group: string, inFlight: readonly Delivery[]): boolean {
    const leases = inFlight.filter((delivery) => delivery.group === group).length;
    return leases >= (this.settings.maxInFlightPerGroup ?? Infinity);
  }
}
