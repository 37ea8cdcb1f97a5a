import {
  type Consumer,
  ConsumerState,
  type GetStorageResponse,
  type Outbox,
  type Problem,
  RelayState,
  type Source,
} from "../../sdk/admin.ts";
import {
  CircuitState,
  ConditionSeverity,
  type Subscription,
  SubscriptionState,
} from "../../sdk/deliveries.ts";
import { onlyRejects } from "../../sdk/sources/hints.ts";
import { excerpt, nameOf } from "../command/layout.ts";
import { toDate } from "../command/time.ts";
import { formatBytes, formatCount, plural } from "../output/progress.ts";
import { backlogOf, failedOf } from "../subscriptions/format.ts";

/** The state of one part of Weir. A "note" is worth reading but is no failure. "skipped" means that it was not checked. */
export interface Check {
  readonly name: string;
  readonly status: "ok" | "note" | "problem" | "skipped";
  readonly detail: string;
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

/** Checks the server and each of its dependencies. */
export function checkServer(readiness: Readiness): Check[] {
  const { status, dependencies, notes = [] } = readiness;
  const problems = status === "ready" ? notes : [status.replace("_", " "), ...notes];
  return [
    check("server", problems.length === 0, problems.join(". ") || "ready"),
    ...Object.entries(dependencies).map(([name, { ready, reason, note, problem }]) => {
      if (isPostgresDown(readiness)) {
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

/** Whether the server cannot connect to the primary database, because it is unavailable or has no free slots. */
export function isPostgresDown({ dependencies }: Readiness): boolean {
  return /^PostgreSQL (is unavailable|has no free connection slots)/.test(
    dependencies["postgresql"]?.reason ?? "",
  );
}

/** Shows the server's judgement of whether work has stopped. */
export function checkProgress(problems: readonly Problem[]): Check[] {
  if (problems.length === 0) return [check("progress", true, "no work has stopped")];
  return problems.map(({ part, title, detail }) => check(part, false, `${title}. ${detail}`));
}

/** Describes the size of the event store. No size is a problem in itself. */
export function checkStorage(storage: GetStorageResponse): Check[] {
  const {
    bytes,
    bytesPerDay,
    oldestEventTime,
    detachedPartitions,
    detachedBytes,
    heldEvents,
    databaseBytes,
  } = storage;
  const oldest = oldestEventTime && toDate(oldestEventTime).toISOString();
  const sentences = [
    `${formatBytes(bytes)} stored, growth a day: ${formatBytes(bytesPerDay)}, oldest event: ${oldest ?? "none"}`,
    ...(heldEvents > 0n ? [`${plural(heldEvents, "expired event")} held for deliveries`] : []),
    ...(detachedPartitions > 0
      ? [`${formatBytes(detachedBytes)} in ${plural(detachedPartitions, "detached partition")}`]
      : []),
    // A 0.4.0 server does not say.
    ...(databaseBytes > 0n ? [`The whole database has ${formatBytes(databaseBytes)}`] : []),
  ];
  const figures = {
    bytes: Number(bytes),
    databaseBytes: databaseBytes > 0n ? Number(databaseBytes) : null,
    bytesPerDay: Number(bytesPerDay),
    oldestEventTime: oldest ?? null,
    heldEvents: Number(heldEvents),
    detachedPartitions,
    detachedBytes: Number(detachedBytes),
  };
  return [{ ...check("storage", true, sentences.join(". ")), figures }];
}

/** Checks that events are being stored. */
export function checkConsumers(consumers: readonly Consumer[]): Check[] {
  if (consumers.length === 0)
    return [check("consumers", false, "No worker has started, so no event is stored.")];
  return consumers.map(({ name, observedState, members, lag }) => {
    const live = members.filter(({ gone }) => !gone);
    const workers = live.length;
    const state =
      workers === 0 ? "no workers" : `${nameOf(ConsumerState, observedState)}, workers: ${workers}`;
    const detail = `${state}, lag: ${lag === undefined ? "unknown" : formatCount(Number(lag))}`;
    const errors = new Set(live.map(({ error }) => error).filter((error) => error !== ""));
    const isOk = observedState === ConsumerState.RUNNING && errors.size === 0;
    return check(name, isOk, [detail, ...errors].join(". "));
  });
}

/**
 * Lists the subscriptions that are disabled or failing, and counts the others. A pause is deliberate, so what fails
 * meanwhile, as with a maximum age, is only a note.
 *
 * @param subscriptions all of them, or at least those that need attention or are paused.
 */
export function checkSubscriptions(subscriptions: readonly Subscription[], total: number): Check[] {
  const states = subscriptions.map(({ state }) => nameOf(SubscriptionState, state));
  const counts = [...Map.groupBy(states, String)].map(
    ([state, all]) => `${formatCount(all.length)} ${state}`,
  );
  const failing = subscriptions.flatMap((each): Check | [] => {
    if (each.state === SubscriptionState.PAUSED) {
      if (each.condition?.code !== "PAUSED_WITH_FAILURES") return [];
      const detail = `paused, recent failures, backlog: ${backlogOf(each)}, failed: ${failedOf(each)}. To see them, run: weir deliveries list ${each.name} --state failed`;
      return { name: each.name, status: "note", detail };
    }
    const problems =
      each.condition?.severity === ConditionSeverity.PROBLEM ? [each.condition.title.toLowerCase()] : [];
    if (problems.length === 0) return [];
    const { backlog, circuit, failed = 0n, lastError = "" } = each.health ?? {};
    // Without a backlog there is no probe that could close it.
    const staysOpen = backlog === 0n && (circuit === CircuitState.OPEN || circuit === CircuitState.HALF_OPEN);
    const sentences = [
      `${problems.join(", ")}, backlog: ${backlogOf(each)}${failed > 0n ? `, failed: ${failedOf(each)}` : ""}`,
      ...(lastError === "" ? [] : [`Last error: ${excerpt(lastError).replace(/\.$/, "")}`]),
      staysOpen
        ? `Once the endpoint works, run: weir subscriptions resume ${each.name}`
        : `To see its deliveries, run: weir deliveries list ${each.name}`,
    ];
    return check(each.name, false, sentences.join(". "));
  });
  const others = total - failing.length;
  const summary = total > subscriptions.length ? `${formatCount(total)} without problems` : counts.join(", ");
  if (failing.length === 0) return [check("subscriptions", true, summary || "none")];
  return others === 0
    ? failing
    : [...failing, check("other subscriptions", true, `${formatCount(others)} without problems`)];
}

/** Checks that no dead letter is waiting for an operator. */
export function checkDeadLetters(depth: {
  readonly total: bigint;
  readonly replayed: bigint;
  readonly unresolved?: bigint | undefined;
}): Check[] {
  // A 0.1.0 server does not count them, and only a replay resolves one there.
  const unresolved = depth.unresolved ?? depth.total - depth.replayed;
  const detail =
    unresolved === 0n
      ? "none unresolved"
      : `${formatCount(Number(unresolved))} unresolved. To see them, run: weir dead-letters list`;
  return [check("dead letters", unresolved === 0n, detail)];
}

/** Checks that each outbox is being relayed and has no poisoned entries. */
export function checkOutboxes(outboxes: readonly Outbox[]): Check[] {
  return outboxes.map(({ name, relayState, pending, poisoned, lastError }) => {
    if (relayState === RelayState.UNAVAILABLE) return check(name, false, `unavailable: ${lastError}`);
    const relay = `relay ${nameOf(RelayState, relayState)}${lastError === "" ? "" : ` (${lastError})`}`;
    const detail = `${relay}, pending: ${formatCount(Number(pending))}, poisoned: ${formatCount(Number(poisoned))}`;
    return check(name, relayState === RelayState.RUNNING && poisoned === 0n, detail);
  });
}

/** Notes each source that only rejects or has never found an id, and counts the others. Anyone can cause a rejection, so none is a problem. */
export function checkSources(sources: readonly Source[]): Check[] {
  const notes = sources.flatMap((source): Check[] => {
    const { name, health } = source;
    if (!onlyRejects(source)) {
      if (!health?.missingIdCount || health.missingIdCount < health.acceptedCount) return [];
      const detail = `has never found an id in a request, so equal bodies are one event. To see where it looks, run: weir sources get ${name}`;
      return [{ name, status: "note", detail }];
    }
    const { reason = "", likelyCause = "" } = health?.lastRejection ?? {};
    const detail = `only rejects requests, the latest for ${reason}. ${likelyCause} To see them, run: weir sources rejections ${name}`;
    return [{ name, status: "note", detail }];
  });
  const others = sources.length - notes.length;
  if (others === 0) return notes;
  const name = notes.length === 0 ? "sources" : "other sources";
  return [...notes, check(name, true, `${formatCount(others)} without problems`)];
}

function check(name: string, isOk: boolean, detail: string): Check {
  return { name, status: isOk ? "ok" : "problem", detail };
}
