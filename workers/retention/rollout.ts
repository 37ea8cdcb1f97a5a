/** How long a running worker leaves confirmed settings alone, so that their rollout has time to replace the worker. */
export const ROLLOUT_MS = 86_400_000;
