import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { type EventLogKind } from "#runtime/settings/event-log/kind.ts";
import {
  chooseKafkaRuntime,
  hasKafkaData,
  type KafkaRuntime,
  type Machine,
  missingForJars,
} from "../broker/choose-runtime.ts";

/** What the operator asked for. */
export interface LogRequest {
  /** --no-kafka */
  readonly refusesKafka: boolean;
  /** --move-log */
  readonly movesLog: boolean;
  /** Whether the operator provides brokers. */
  readonly hasBrokers: boolean;
  readonly usesOpenSearch: boolean;
}

/** The event log of one start. */
export type LocalLog =
  /** `runtime` is undefined if the operator provides the brokers. */
  | { readonly kind: "kafka"; readonly runtime: KafkaRuntime | undefined; readonly isMovedFirst: boolean }
  /** `notice` is the line that says so. */
  | { readonly kind: "postgres"; readonly notice: string };

/**
 * Chooses the event log. A data folder keeps the one that it has. A new one gets Kafka, unless that is refused, or neither
 * needed nor able to run on this machine.
 *
 * @throws Error that says what to do, if the request does not fit the folder or the machine.
 */
export function chooseLocalLog(request: LogRequest, machine: Machine, dataFolder: string): LocalLog {
  const { refusesKafka, movesLog, hasBrokers, usesOpenSearch } = request;
  const kept = readKeptLog(dataFolder);
  const needs = [
    hasBrokers && "WEIR_KAFKA_BROKERS is set",
    usesOpenSearch && "OpenSearch needs Kafka",
    movesLog && "--move-log moves the event log to Kafka",
  ].find((reason) => reason !== false);
  if (refusesKafka) {
    if (needs !== undefined) throw new Error(`Cannot start with --no-kafka, because ${needs}.`);
    if (kept === "kafka")
      throw new Error(
        `The event log of ${dataFolder} is in Kafka: start without --no-kafka, or set WEIR_DEV_DATA_DIR to another folder.`,
      );
    return inPostgres("as --no-kafka asks");
  }
  if (kept === "postgres" && !movesLog) {
    if (needs === undefined) return inPostgres("as at this folder's first start");
    throw new Error(
      `The event log of ${dataFolder} is in PostgreSQL, but ${needs}: add --move-log to move it to Kafka.`,
    );
  }
  if (kept === undefined && needs === undefined) {
    const missing = missingForJars(machine);
    if (missing !== undefined && !machine.hasDocker())
      return inPostgres(`because ${missing}, and Docker is not responding`);
  }
  const runtime = hasBrokers ? undefined : chooseKafkaRuntime(machine, dataFolder);
  return { kind: "kafka", runtime, isMovedFirst: kept === "postgres" };
}

/** Makes later starts from this folder use the log. Call it once the database has recorded it. */
export function keepLog(dataFolder: string, kind: EventLogKind): void {
  if (readKeptLog(dataFolder) !== kind) writeFileSync(fileOf(dataFolder), `${kind}\n`);
}

function readKeptLog(dataFolder: string): EventLogKind | undefined {
  const file = fileOf(dataFolder);
  // Weir 0.3 wrote no such file.
  if (!existsSync(file)) return hasKafkaData(dataFolder) ? "kafka" : undefined;
  const kind = readFileSync(file, "utf8").trim();
  if (kind === "kafka" || kind === "postgres") return kind;
  throw new Error(`${file} must contain "kafka" or "postgres", whichever has this folder's event log.`);
}

const fileOf = (dataFolder: string): string => join(dataFolder, "event-log");

function inPostgres(why: string): LocalLog {
  return { kind: "postgres", notice: `no Kafka: the event log is in PostgreSQL, ${why}` };
}
