import { SLOTS_REMEDY } from "#postgres/db/budget/slots.ts";
import { DISK_REMEDY } from "#postgres/db/health/disk.ts";
import { FULL_DISK, NO_SLOTS } from "#postgres/db/errors.ts";
import { outageOf } from "#postgres/db/health/probe.ts";
import { type Outage } from "#runtime/dependency.ts";
import { type Action } from "#runtime/finding.ts";
import { weirCommand } from "#runtime/installation.ts";
import { eventLogKind } from "#runtime/settings/event-log/kind.ts";

import { type ServerContext } from "../context.ts";
import { type Readiness } from "../health/readiness.ts";
import { abortable } from "../http/deadlines.ts";
import { type StatusFinding } from "./finding.ts";
import { checkPostgres } from "./postgresql.ts";

/** The state of the primary database. */
export interface Primary {
  /** At most one. */
  readonly findings: readonly StatusFinding[];
  readonly isReadable: boolean;
}

type Wording = readonly [code: string, title: string, message: string, action?: Action];

const TIMEOUT_MS = 3_000;
const DIAGNOSE = { purpose: "To find the cause", command: weirCommand("doctor") };

const OUTAGES = {
  UNAVAILABLE: [
    "DATABASE_UNAVAILABLE",
    "PostgreSQL is unavailable",
    "Nothing is stored or delivered.",
    DIAGNOSE,
  ],
  NO_SLOTS: ["DATABASE_NO_SLOTS", `PostgreSQL ${NO_SLOTS}`, SLOTS_REMEDY],
  DISK_FULL: [
    "DATABASE_FULL",
    `PostgreSQL ${FULL_DISK}`,
    `It has become unavailable. ${DISK_REMEDY} Then start PostgreSQL.`,
  ],
  SCHEMA_BEHIND: [
    "SCHEMA_BEHIND",
    "The database lacks migrations",
    "",
    { purpose: "To apply them", command: weirCommand("migrate") },
  ],
} as const;

/** By the dependency's name in /readyz, where "postgresql" is the database that searches read. */
const DEPENDENCIES: Readonly<Record<string, Wording>> = {
  kafka: ["EVENT_LOG_UNAVAILABLE", "Kafka cannot be used", "New events are refused."],
  event_log: ["EVENT_LOG_UNAVAILABLE", "The event log cannot be used", "New events are refused."],
  postgresql: ["REPLICA_UNAVAILABLE", "The read replica cannot be used", "Searches fail."],
  opensearch: [
    "OPENSEARCH_UNAVAILABLE",
    "OpenSearch cannot be used",
    "Weir may be unable to store or search events.",
  ],
  issuer: [
    "ISSUER_UNAVAILABLE",
    "The token issuer's keys cannot be loaded",
    "The issuer's tokens are rejected.",
  ],
  api_keys: ["API_KEYS_UNAVAILABLE", "The API keys cannot be loaded", "Calls with an API key are rejected."],
};

/** Whether a finding about the primary means that workers cannot write to it. */
export function rejectsWrites({ code }: StatusFinding): boolean {
  return code === "DATABASE_READ_ONLY" || code === "DATABASE_FULL";
}

/** Judges the primary database within a few seconds more than the connect timeout, even if it does not respond. */
export async function checkPrimary(context: ServerContext, readiness: Readiness): Promise<Primary> {
  const { adminDatabase, config } = context;
  const outage = readiness.outageOf("postgresql");
  if (outage !== undefined && config.search.databaseUrl === undefined) return describeOutage(outage);
  const timeoutMs = adminDatabase.connectTimeoutMs + TIMEOUT_MS;
  const limit = AbortSignal.timeout(timeoutMs);
  try {
    return {
      findings: await abortable(checkPostgres(adminDatabase, eventLogKind(config)), limit),
      isReadable: true,
    };
  } catch (error) {
    return describeOutage(
      outageOf(adminDatabase, limit.aborted ? `no response within ${timeoutMs} ms` : error),
    );
  }
}

/** Finds the other dependencies that this server cannot use, except those that only share the primary's trouble. */
export function checkDependencies(
  { config }: ServerContext,
  { report }: Readiness,
  primary: Primary,
): StatusFinding[] {
  const covered = [
    ...(primary.findings.length > 0 ? ["event_log", "api_keys"] : []),
    ...(config.search.databaseUrl === undefined ? ["postgresql"] : []),
  ];
  return Object.entries(report.dependencies).flatMap(([name, { reason }]) => {
    if (reason === undefined || covered.includes(name)) return [];
    const [code, title, effect] = DEPENDENCIES[name]!;
    return {
      ...toFinding([code, title, effect, DIAGNOSE], reason),
      check: name === "event_log" ? "event log" : name,
    };
  });
}

function describeOutage({ cause, text, privateText }: Outage): Primary {
  return { findings: [toFinding(OUTAGES[cause], privateText ?? text)], isReadable: false };
}

function toFinding([code, title, message, action]: Wording, lastError: string): StatusFinding {
  return {
    code,
    status: "problem",
    resource: "",
    title,
    message,
    actions: action ? [action] : [],
    lastError,
  };
}
