// The one place that chooses an implementation of the event log.
import { type Config } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";
import { type Logger } from "#runtime/log.ts";

import { diagnoseKafka, loadKafkaLibraries } from "./kafka/diagnose.ts";
import { openKafkaLog } from "./kafka/index.ts";
import { type EventLog, type UsedLog } from "./log.ts";

/** The groups of settings that {@link openEventLog} reads. */
export const LOG_SETTINGS = ["kafka", "topics"] as const;
/** The groups of settings that {@link diagnoseEventLog} reads. */
export const LOG_DIAGNOSIS_SETTINGS = ["kafka", "topics", "deliveryTopics", "delivery", "workers"] as const;

type LogConfig = Pick<Config, (typeof LOG_SETTINGS)[number]>;

/** Opens the installation's event log. Succeeds while the log is unavailable. */
export function openEventLog(config: LogConfig, log: Logger): Promise<EventLog> {
  return openKafkaLog(config, log);
}

/** Loads the libraries that {@link diagnoseEventLog} needs. That blocks the event loop, for seconds on a busy machine. */
export function loadEventLogLibraries(config: LogConfig): Promise<void> {
  return loadKafkaLibraries(config);
}

/** Runs the log's checks for `weir doctor`, within a time limit. Changes nothing. */
export function diagnoseEventLog(
  config: Pick<Config, (typeof LOG_DIAGNOSIS_SETTINGS)[number]>,
  used?: UsedLog,
): Promise<readonly Finding[]> {
  return diagnoseKafka(config, used);
}
