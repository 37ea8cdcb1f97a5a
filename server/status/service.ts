import { type ServiceImpl } from "@connectrpc/connect";

import { type StoreProvider } from "#event-store/index.ts";
import { type StatusService } from "#gen/weir/admin/v1/status_pb.ts";
import { listFaults } from "#postgres/consumers/worker-faults.ts";
import { NO_SLOTS } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { findReadOnlyCause } from "#postgres/db/read-only.ts";
import { describeShortage, readSlots, SLOTS_REMEDY } from "#postgres/db/budget/slots.ts";
import { type EventLogKind } from "#runtime/settings/kafka/connection.ts";

import { checkHold } from "../restores/describe.ts";
import { type AdminLimiter } from "../rpc/admin-limiter.ts";
import { type Problem } from "./problem.ts";
import { checkStoring, type StoringSources } from "./storing.ts";
import { checkWebhooks } from "./webhooks.ts";
import { checkMaintainRole, checkWorkers } from "./workers.ts";

/** Options for {@link createStatusService}. */
export interface StatusServiceOptions extends StoringSources {
  readonly logKind: EventLogKind;
  readonly withPermit: AdminLimiter;
  readonly findIndexProblem: StoreProvider["findIndexProblem"];
}

const SLOTS_TIMEOUT_MS = 2_000;

/** Implements weir.admin.v1.StatusService, the one place that judges whether work has stopped. */
export function createStatusService(options: StatusServiceOptions): ServiceImpl<typeof StatusService> {
  return {
    listProblems: (_request, context) =>
      options.withPermit(context, async (signal) => ({ problems: await listProblems(options, signal) })),
  };
}

async function listProblems(sources: StatusServiceOptions, signal: AbortSignal): Promise<Problem[]> {
  const { database } = sources;
  const readOnly = await findReadOnlyCause(database);
  // It stops all work, so the other checks would only name false causes.
  if (readOnly !== undefined) {
    const effect = "Workers can neither store nor deliver, and they are shown as missing.";
    const ingest = sources.logKind === "postgres" ? " New events are refused." : "";
    const detail = `${readOnly.message}${ingest} ${effect} ${readOnly.remedy}`;
    return [{ part: "postgresql", title: "PostgreSQL rejects writes", detail }];
  }
  const slots = await readSlots(database.probes, SLOTS_TIMEOUT_MS);
  // A pooler's limit shows only in its refusals.
  const refusal = database.refusal?.();
  if (slots.free > 0 && refusal === undefined) return checkWork(sources, signal);
  const cause = slots.free > 0 ? `A connection was refused: ${refusal!.message}.` : describeShortage(slots);
  const detail = `${cause} ${SLOTS_REMEDY}`;
  const shortage = { part: "postgresql", title: `PostgreSQL ${NO_SLOTS}`, detail };
  // They may need a new connection.
  return [shortage, ...(await checkWork(sources, signal).catch(() => []))];
}

async function checkWork(sources: StatusServiceOptions, signal: AbortSignal): Promise<Problem[]> {
  const { database } = sources;
  const found = await Promise.all([
    checkHold(database),
    checkStoring(sources, signal),
    checkIndices(sources),
    checkWebhooks(database, signal),
    checkWorkers(database, signal),
    checkMaintainRole(database, signal),
    checkFaults(database, signal),
  ]);
  return found.flat();
}

async function checkIndices({ database, findIndexProblem }: StatusServiceOptions): Promise<Problem[]> {
  const found = await findIndexProblem?.(database);
  if (found === undefined) return [];
  const detail = `${found.message} ${found.remedy}`;
  return [{ part: "indices", title: "Some OpenSearch indices cannot be used", detail }];
}

async function checkFaults(database: Database, signal: AbortSignal): Promise<Problem[]> {
  const byRole = Map.groupBy(await listFaults(database, signal), ({ role }) => role);
  return Array.from(byRole, ([role, faults]) => ({
    part: `${role} role`,
    title: `A task of the ${role} role keeps failing`,
    detail: [...new Set(faults.map(({ message }) => message.replace(/\.?$/, ".")))].join(" "),
  }));
}
