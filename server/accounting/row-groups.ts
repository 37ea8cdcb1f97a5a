import { type MessageInitShape } from "@bufbuild/protobuf";

import { type GroupProgress, readGroupProgress, type StoreProvider } from "#event-store/index.ts";
import { type RowGroupAuditSchema } from "#gen/weir/admin/v1/accounting_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { findOlderProcesses, listProcesses } from "#postgres/db/version-gate.ts";

import { fromMillis } from "../rpc/mappers.ts";
import { type Report } from "../status/finding.ts";

// What operators learn about the row groups of the events in OpenSearch.

/** Compares the row groups with the documents. */
export async function auditRowGroups(
  database: Database,
  compare: NonNullable<StoreProvider["compareGroups"]>,
  signal: AbortSignal,
): Promise<MessageInitShape<typeof RowGroupAuditSchema>> {
  const isBuilding = async (): Promise<boolean> => {
    const { hasStarted, staleBefore } = await readGroupProgress(database.pool);
    return !hasStarted || staleBefore !== undefined;
  };
  const wasBuilding = await isBuilding();
  const { agreeingEvents, differences } = await compare(database, signal);
  return {
    agreeingEvents: BigInt(agreeingEvents),
    differences: differences.map(({ index, day, documents, groups }) => ({
      index,
      startTime: fromMillis(day.from),
      documentEvents: BigInt(documents.events),
      groupedEvents: BigInt(groups.events),
    })),
    building: wasBuilding || (await isBuilding()),
  };
}

/** Says how far the row groups are built. That is no finding, because statistics are right meanwhile, and nobody has to act. */
export async function checkRowGroups(database: Database): Promise<Report> {
  const progress = await readGroupProgress(database.pool);
  const detail = progress.hasStarted ? describeProgress(progress) : await describeWait(database);
  return { findings: [], summaries: [{ part: "row groups", detail }] };
}

function describeProgress({ events, groupedEvents, staleBefore }: GroupProgress): string {
  if (staleBefore === undefined) return "up to date";
  const share = Math.min(99, Math.floor((100 * groupedEvents) / Math.max(events, 1)));
  // At first every time is stale, which includes the future.
  const which =
    staleBefore < Date.now() ? `events before ${new Date(staleBefore).toISOString()}` : "the other events";
  return `being built, ${share} % of ${events.toLocaleString("en")} events are done; statistics of ${which} are slower until then`;
}

async function describeWait(database: Database): Promise<string> {
  const older = await findOlderProcesses(database.pool);
  const reason =
    older.length > 0
      ? `an older version is running: ${listProcesses(older)}`
      : "a worker with the maintain role begins within a minute";
  return `not built yet, so statistics are slow; ${reason}`;
}
