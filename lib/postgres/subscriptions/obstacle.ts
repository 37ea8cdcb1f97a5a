import { type Obstacle } from "#core/deliveries/wait.ts";

import { IS_HELD } from "../restores/hold.ts";
import { IS_CIRCUIT_OPEN, isThrottled } from "../schema/circuit.ts";
import { AWAITED_RECOVERY } from "./cancellations.ts";
import { type QueueLock } from "./queue.ts";

/** SQL: the {@link Obstacle} of the row `subscription`, or null. */
export const OBSTACLE: string = `(
  select case
    when ${IS_HELD} then 'RESTORE_HOLD'
    when subscription.state in ('PAUSED', 'DISABLED') then subscription.state
    when subscription.destination -> 'missingCredentials' is not null then 'CREDENTIALS_MISSING'
    when ${IS_CIRCUIT_OPEN} then 'CIRCUIT_OPEN'
    when ${isThrottled()} then 'THROTTLED'
    when ${AWAITED_RECOVERY} is not null then 'RECOVERY'
  end from delivery.queue where queue.subscription = subscription.key)`;

/** Returns what keeps a subscription from sending, or null if nothing does. */
export async function findObstacle({ tx, subscription }: QueueLock): Promise<Obstacle | null> {
  const text = `select ${OBSTACLE} as obstacle from delivery.subscription where key = $1`;
  const { rows } = await tx.query<{ obstacle: Obstacle | null }>({ text, values: [subscription.key] });
  return rows[0]!.obstacle;
}
