import { randomUUID } from "node:crypto";

import { ALERT_SUBSCRIPTION } from "#core/alerts/event.ts";
import { type ObservedFinding } from "#core/alerts/tracking.ts";
import { areAllReceiversPaused } from "#postgres/alerts/receivers.ts";
import { recordObservation } from "#postgres/alerts/tracking.ts";
import { type Database, isDistant } from "#postgres/db/pool.ts";
import { detailOf } from "#runtime/finding.ts";

import { type StatusFinding, type Judgement } from "../status/finding.ts";

// This folder connects the status checks (../status/) to alerts. The watch passes on what each round of checks has found,
// and lib/core/alerts/tracking.ts decides what to announce. An alert cannot report that alerting itself is broken, so
// the watch also notes that for /statusz (route.ts).

/** Turns this server's judgements into `weir.problem.*` events. */
export interface AlertWatch {
  /** Judges once, and queues the events that are due. */
  readonly step: (signal: AbortSignal) => Promise<void>;
  /** False if the last step failed, is too old, or found something that could keep an alert from arriving. */
  readonly canAlert: boolean;
}

/** The time between two steps of the watch. */
export const WATCH_INTERVAL_MS = 30_000;
/** An older result says nothing about the present. On a distant database, a step can take as long as the interval. */
const MAX_AGE_MS = { near: 2 * WATCH_INTERVAL_MS, distant: 3 * WATCH_INTERVAL_MS };

/** An alert is an event, so it needs everything that these checks cover. */
const NEEDED = [
  "dependencies",
  "restore",
  "consumers",
  "storing",
  "partitions",
  "deliver role",
  "webhooks",
  "workers",
];
/** Added to the level of a problem, which is worse than any warning. */
const PROBLEM_LEVEL = 1_000_000;

/** Creates the watch. Any number of servers can run one. */
export function createAlertWatch(
  database: Database,
  judge: (signal: AbortSignal) => Promise<Judgement>,
): AlertWatch {
  const server = randomUUID();
  let canAlert = true;
  let judgedAt = performance.now();
  return {
    async step(signal) {
      try {
        const judgement = await judge(signal);
        const findings = toObserved(judgement);
        await recordObservation(database, { server, findings, complete: judgement.complete });
        const isMuted = await areAllReceiversPaused(database);
        judgedAt = performance.now();
        canAlert =
          !isMuted &&
          NEEDED.every((check) => findings.get(check)?.length === 0) &&
          !findings.get("tasks")?.some(({ code }) => code === "TASK_STUCK") &&
          !judgement.findings.get("subscriptions")?.some(isBrokenChannel);
      } catch (error) {
        canAlert = false;
        throw error;
      }
    },
    get canAlert() {
      const maxAgeMs = MAX_AGE_MS[isDistant(database.loginMs()) ? "distant" : "near"];
      return canAlert && performance.now() - judgedAt < maxAgeMs;
    },
  };
}

/** Whether a finding means that a subscription for alerts may not deliver the next one. */
export function isBrokenChannel({ resource, status, isWorking }: StatusFinding): boolean {
  return ALERT_SUBSCRIPTION.test(resource) && status !== "note" && !isWorking;
}

function toObserved({ findings }: Judgement): Map<string, ObservedFinding[]> {
  const observed = ({
    code,
    status,
    resource,
    title,
    level = 0,
    newestAt,
    ...text
  }: StatusFinding): ObservedFinding | [] =>
    status === "note"
      ? []
      : {
          code,
          severity: `FINDING_SEVERITY_${status.toUpperCase()}`,
          resource,
          title,
          detail: detailOf(text),
          level: status === "problem" ? PROBLEM_LEVEL + level : level,
          newestAt,
        };
  return new Map(Array.from(findings, ([check, found]) => [check, found.flatMap(observed)]));
}
