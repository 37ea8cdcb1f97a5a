import { randomUUID } from "node:crypto";

import { type PublishedFinding } from "#core/alerts/tracking.ts";
import { recordObservation } from "#postgres/alerts/tracking.ts";
import { type Database } from "#postgres/db/pool.ts";

import { type Finding, type Judgement } from "../status/finding.ts";

/** Turns this server's judgements into `weir.problem.*` events. */
export interface AlertWatch {
  /** Judges once, and queues the events that are due. */
  readonly step: (signal: AbortSignal) => Promise<void>;
  /** False if the last step failed, or found something that could keep an alert from arriving. */
  readonly canAlert: boolean;
}

/** An alert is an event, so it needs everything that these checks cover. */
const NEEDED = ["dependencies", "restore", "consumers", "storing", "deliver role", "webhooks", "workers"];
const ALERT_SUBSCRIPTION = /^subscriptions\/alerts(-|$)/;

/** Creates the watch. Any number of servers can run one. */
export function createAlertWatch(
  database: Database,
  judge: (signal: AbortSignal) => Promise<Judgement>,
): AlertWatch {
  const server = randomUUID();
  let canAlert = true;
  return {
    async step(signal) {
      try {
        const judgement = await judge(signal);
        const findings = toPublished(judgement);
        await recordObservation(database, { server, findings, omitted: judgement.omitted });
        canAlert =
          NEEDED.every((check) => findings.get(check)?.length === 0) &&
          !findings.get("subscriptions")?.some(({ resource }) => ALERT_SUBSCRIPTION.test(resource));
      } catch (error) {
        canAlert = false;
        throw error;
      }
    },
    get canAlert() {
      return canAlert;
    },
  };
}

function toPublished({ findings }: Judgement): Map<string, PublishedFinding[]> {
  const published = ({ code, severity, resource, title, detail }: Finding) =>
    severity === "note"
      ? []
      : { code, severity: `FINDING_SEVERITY_${severity.toUpperCase()}`, resource, title, detail };
  return new Map(Array.from(findings, ([check, found]) => [check, found.flatMap(published)]));
}
