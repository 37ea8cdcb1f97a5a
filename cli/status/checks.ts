import { type GetStatusResponse, type GetStorageResponse, FindingSeverity } from "../../sdk/admin.ts";
import { time } from "../command/layout.ts";
import { toDate } from "../command/time.ts";
import { formatBytes, plural } from "../output/progress.ts";

/** The state of one part of Weir. Only a "problem" is a failure. "skipped" means that it was not checked. */
export interface Check {
  readonly name: string;
  readonly status: "ok" | "note" | "warning" | "problem" | "skipped";
  readonly detail: string;
  /** Those of the finding that it shows, if any. */
  readonly code?: string;
  readonly resource?: string;
  /** Since when the finding has held, in RFC 3339, if Weir knows. */
  readonly since?: string;
  /** The steps that `detail` recommends. */
  readonly actions?: readonly { readonly purpose: string; readonly command: string }[];
  /** The values in `detail`, for programs. */
  readonly figures?: object;
}

/** The parts of /readyz that are shown. */
export interface Readiness {
  readonly status: string;
  readonly dependencies: Readonly<
    Record<string, { ready: boolean; reason?: string; note?: string; problem?: string }>
  >;
  readonly notes?: readonly string[];
}

/** Shows what /readyz says of the server and each of its dependencies. A role's error that `judged` shows is not repeated. */
export function showReadiness(readiness: Readiness, judged: readonly Check[]): Check[] {
  const { status, dependencies } = readiness;
  const notes = (readiness.notes ?? []).map((note) => {
    const [, role, error] = /^(\w+): (.+)/s.exec(note) ?? [];
    const row = judged.find(({ detail }) => error !== undefined && detail.includes(error));
    return row === undefined ? note : `${role}: see ${row.name}`;
  });
  const state = status === "partial" ? "only some of its services are ready" : status.replace("_", " ");
  const problems = status === "ready" ? notes : [state, ...notes];
  return [
    check("server", problems.length === 0, problems.join(". ") || "ready"),
    ...Object.entries(dependencies).map(([name, { ready, reason, note, problem }]) => {
      if (dependencies["postgresql"]?.ready === false) {
        if (name === "api_keys" && ready) return needsPostgres(name);
        if (name === "event_log" && !ready)
          return check("event log", false, "in PostgreSQL, so new events are refused");
      }
      return check(
        name === "event_log" ? "event log" : name,
        ready && problem === undefined,
        [reason ?? problem ?? (name === "event_log" ? "available, in PostgreSQL" : "available"), note ?? []]
          .flat()
          .join(". "),
      );
    }),
  ];
}

/** What a part says instead of repeating that PostgreSQL is down. */
export function needsPostgres(name: string): Check {
  return { name, status: "skipped", detail: "needs PostgreSQL" };
}

const STATUSES: Readonly<Partial<Record<FindingSeverity, Check["status"]>>> = {
  [FindingSeverity.NOTE]: "note",
  [FindingSeverity.WARNING]: "warning",
};

/** Shows the server's judgement. A severity that a later server adds counts as a problem. */
export function showStatus({ findings, summaries }: GetStatusResponse): Check[] {
  return [
    ...findings.map(
      ({ part, severity, title, detail, lastError, code, resource, since, actions }): Check => ({
        name: part,
        status: STATUSES[severity] ?? "problem",
        detail: `${title}. ${lastError && `Last error: ${lastError.replace(/\.?$/, ".")} `}${detail}`,
        code,
        resource,
        ...(since && { since: time(since) }),
        ...(actions.length > 0 && { actions: actions.map(({ purpose, command }) => ({ purpose, command })) }),
      }),
    ),
    ...summaries.map(({ part, skipped, detail }): Check => ({
      name: part,
      status: skipped ? "skipped" : "ok",
      detail,
    })),
  ];
}

/** Describes the size of the event store. No size is a problem in itself. */
export function showStorage(storage: GetStorageResponse): Check[] {
  const {
    bytes,
    bytesPerDay,
    oldestEventTime,
    detachedPartitions,
    detachedBytes,
    heldEvents,
    databaseBytes,
    retention,
  } = storage;
  const oldest = oldestEventTime && toDate(oldestEventTime).toISOString();
  const sentences = [
    `${formatBytes(bytes)} stored, growth a day: ${formatBytes(bytesPerDay)}, oldest event: ${oldest ?? "none"}`,
    ...(heldEvents > 0n ? [`${plural(heldEvents, "expired event")} kept for deliveries`] : []),
    ...(detachedPartitions > 0
      ? [`${formatBytes(detachedBytes)} in ${plural(detachedPartitions, "detached partition")}`]
      : []),
    `The whole database has ${formatBytes(databaseBytes)}`,
    ...(retention === "" ? [] : [retention]),
  ];
  const figures = {
    bytes: Number(bytes),
    databaseBytes: Number(databaseBytes),
    bytesPerDay: Number(bytesPerDay),
    oldestEventTime: oldest ?? null,
    heldEvents: Number(heldEvents),
    detachedPartitions,
    detachedBytes: Number(detachedBytes),
  };
  return [{ ...check("storage", true, sentences.join(". ")), figures }];
}

function check(name: string, isOk: boolean, detail: string): Check {
  return { name, status: isOk ? "ok" : "problem", detail };
}
