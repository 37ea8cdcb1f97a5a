import { setTimeout as sleep } from "node:timers/promises";

import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { type Database } from "#postgres/db/pool.ts";
import { findUnattended, MAX_UNATTENDED } from "#postgres/deliveries/push/unattended.ts";
import { listDeliveryWorkers } from "#postgres/deliveries/push/workers.ts";

import { type StatusFinding } from "./finding.ts";
import { ago, formatWait, STOPPED_AFTER_MS } from "./problem.ts";

/** Time for a worker to claim a backlog that was just resumed, or that another worker has just released. */
const CLAIM_MS = 2_000;

/** Finds due webhooks that no worker is sending. */
export async function checkWebhooks(database: Database, signal: AbortSignal): Promise<StatusFinding[]> {
  const suspects = new Set((await findUnattended(database, STOPPED_AFTER_MS, signal)).map(({ id }) => id));
  if (suspects.size === 0) return [];
  await sleep(CLAIM_MS, undefined, { signal });
  const queues = (await findUnattended(database, STOPPED_AFTER_MS, signal))
    .filter(({ id }) => suspects.has(id))
    .toSorted((a, b) => b.overdueMs - a.overdueMs);
  const [oldest] = queues;
  if (oldest === undefined) return [];
  const count = `${queues.length === MAX_UNATTENDED ? "at least " : ""}${queues.length.toLocaleString("en")}`;
  const remedy =
    (await listDeliveryWorkers(database, signal)).length === 0
      ? "No worker with the deliver role is alive. Start a worker, or add deliver to WEIR_WORKER_ROLES."
      : "Read the /readyz and the log of the workers that have the deliver role.";
  return [
    {
      code: "WEBHOOKS_STOPPED",
      status: "problem",
      resource: "",
      title: "No worker is sending due webhooks",
      since: ago(oldest.overdueMs),
      message: `${formatSubscriptionName(oldest.id)} has waited ${formatWait(oldest.overdueMs)}. Waiting subscriptions: ${count}. ${remedy}`,
    },
  ];
}
