// Says why deliveries wait. The server sends these sentences, so that the CLI and the console show the same.

const OBSTACLES = {
  RESTORE_HOLD: "Weir is on hold after a restore, so nothing is sent until the hold is released.",
  PAUSED: "The subscription is paused, so nothing is sent until it is resumed.",
  DISABLED: "The subscription is disabled, so nothing is sent until it is resumed.",
  CREDENTIALS_MISSING:
    "The subscription's origin changed, so nothing is sent until its credentials are entered again.",
  CIRCUIT_OPEN:
    "The subscription's circuit is open, so only probes are sent until one succeeds or the subscription is resumed.",
  THROTTLED:
    "The endpoint has asked Weir to wait, so nothing is sent until that wait ends or the subscription is resumed.",
  RECOVERY: "A catch-up, cancellation or undo is running, and the deliveries that it affects wait for it.",
} as const;

/** What keeps a subscription from sending deliveries that are due. */
export type Obstacle = keyof typeof OBSTACLES;

/** Describes an obstacle and what ends it. Returns "" if there is none. */
export function describeObstacle(obstacle: Obstacle | null): string {
  return obstacle === null ? "" : OBSTACLES[obstacle];
}
