import { formatMillis } from "#core/duration.ts";
import { formatOutboxName } from "#core/outbox/name.ts";
import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { RelayState } from "#gen/weir/admin/v1/outbox_pb.ts";
import { isReadOnly } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type OutboxDatabase, OutboxError } from "#postgres/outbox/database.ts";
import { isResendMoving } from "#postgres/outbox/resend.ts";
import { readResendTime } from "#postgres/restores/losses.ts";

import { findLosses } from "../accounting/losses.ts";
import { type ServerContext } from "../context.ts";
import { type StatusFinding, levelOfCount, type Report, type Summary } from "../status/finding.ts";
import { formatTime } from "../status/problem.ts";
import { checkAbandoned } from "./abandoned.ts";
import { describeLoss, lookForLoss } from "./losses.ts";
import { toOutboxMessage } from "./mappers.ts";
import { type OutboxCheck, type Outboxes } from "./outboxes.ts";

const LARGE_BACKLOG = 10_000n;
const LATE_AFTER_MS = 15 * 60_000;

/** Finds the outboxes that are not being relayed, that have late or poisoned entries, or whose events Weir has lost. */
export async function checkOutboxes(context: ServerContext, signal: AbortSignal): Promise<Report> {
  const { outboxes, adminDatabase } = context;
  const all = Array.from(outboxes.databases, async ([id, outbox]) => {
    const check = await readRecentCheck(outboxes, outbox);
    return { id, check, late: await findLateness(adminDatabase, outbox, check) };
  });
  const [findings, summaries]: [StatusFinding[], Summary[]] = [[], []];
  const [checks, { losses, unchecked }] = await Promise.all([
    Promise.all(all),
    lookForLosses(context, signal),
  ]);
  const abandoned = await checkAbandoned(adminDatabase, outboxes);
  for (const { id, check, late } of checks) {
    const { relayState, pending = 0n, poisoned = 0n, lastError } = toOutboxMessage(id, check);
    const about = {
      status: "problem",
      resource: formatOutboxName(id),
      ...(lastError && { lastError }),
    } as const;
    const lostSince = losses.get(id);
    if (lostSince !== undefined)
      findings.push({ ...about, code: "OUTBOX_EVENTS_LOST", ...describeLoss(id, lostSince) });
    const counts = `pending: ${pending.toLocaleString("en")}, poisoned: ${poisoned.toLocaleString("en")}`;
    if (relayState !== RelayState.RUNNING) {
      const message =
        relayState === RelayState.UNAVAILABLE
          ? "It is unavailable. Check its database, and its URL in WEIR_OUTBOXES."
          : `Entries ${counts}. Check that a worker has the relay role, and read its /readyz.`;
      findings.push({
        ...about,
        code: "OUTBOX_NOT_RELAYED",
        title: `Outbox ${id} is not being relayed`,
        message,
      });
    } else if (poisoned > 0n) {
      const title = `Outbox ${id}: ${poisoned.toLocaleString("en")} poisoned ${poisoned === 1n ? "entry" : "entries"}`;
      const message = `Entries ${counts}.`;
      const actions = [
        { purpose: "To see why they were not published", command: `weir outbox entries ${id}`, kind: "VIEW" },
      ] as const;
      findings.push({
        ...about,
        code: "OUTBOX_POISONED",
        title,
        message,
        actions,
        level: levelOfCount(poisoned),
      });
    } else if (lostSince === undefined && late === undefined)
      summaries.push({ part: about.resource, detail: `relay running, ${counts}` });
    if (late !== undefined) findings.push(late);
  }
  const isReported = (each: StatusFinding): boolean =>
    findings.some(({ code, resource }) => code === each.code && resource === each.resource);
  return {
    // A periodic check may have found a relay since this one found none.
    findings: [...findings, ...abandoned.filter((each) => !isReported(each))],
    summaries: summaries.filter(({ part }) => !abandoned.some(({ resource }) => resource === part)),
    unchecked,
  };
}

/** Judges by the oldest pending entry alone, because a relay can report that all is well and still pass over it. */
async function findLateness(
  db: Database,
  outbox: OutboxDatabase,
  check: OutboxCheck,
): Promise<StatusFinding | undefined> {
  if (check instanceof OutboxError || check.oldestPendingAgeSeconds * 1_000 < LATE_AFTER_MS) return undefined;
  const { id } = outbox;
  // Resent entries keep their age, so they are old from the start.
  const resentAt = await readResendTime(db, id);
  if (resentAt !== undefined && (await isResendMoving(outbox, resentAt, LATE_AFTER_MS))) return undefined;
  return {
    code: "OUTBOX_LATE",
    status: "warning",
    resource: formatOutboxName(id),
    title: `Outbox ${id}: entries have waited for over ${formatMillis(LATE_AFTER_MS)}`,
    since: check.oldestPendingTime,
    message: `Entries pending: ${check.pending.toLocaleString("en")}. The oldest was recorded at ${formatTime(check.oldestPendingTime!)}.`,
    remedy:
      "If a relay is running, look for a long-running transaction or a lock in the application's database, or add workers.",
    actions: [{ purpose: "To see the entries", command: `weir outbox entries ${id}`, kind: "VIEW" }],
  };
}

async function lookForLosses(
  { outboxes, adminDatabase, eventLog, persist }: ServerContext,
  signal: AbortSignal,
): Promise<{ readonly losses: ReadonlyMap<string, bigint> } & Pick<Report, "unchecked">> {
  if (outboxes.databases.size === 0) return { losses: new Map() };
  let unchecked: Error | undefined;
  const available = [...outboxes.databases.values()].filter(
    ({ id }) => !(outboxes.checks.get(id) instanceof OutboxError),
  );
  const look = (outbox: OutboxDatabase): Promise<void> =>
    lookForLoss(adminDatabase, eventLog.admin, outbox).catch((error: unknown) => {
      // The next check goes on from the same entry. A read-only database has its own finding.
      if (error instanceof OutboxError) unchecked = error;
      else if (!isReadOnly(error)) throw error;
    });
  if (persist.topic === POSTGRES_TOPICS.events) await Promise.all(available.map(look));
  const losses = await findLosses({ database: adminDatabase, topic: persist.topic }, signal);
  return { losses: losses.outboxes, unchecked };
}

/** Checks an outbox now. Where that would be slow, the periodic check's result is recent enough. */
export async function readRecentCheck(outboxes: Outboxes, db: OutboxDatabase): Promise<OutboxCheck> {
  const last = outboxes.checks.get(db.id);
  return last && (last instanceof OutboxError || last.pending > LARGE_BACKLOG) ? last : outboxes.check(db);
}
