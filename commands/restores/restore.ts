import { type ErasedItem } from "#core/erasures/erasure.ts";
import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { countMissing, discardGroups, listIndexLosses } from "#event-store/index.ts";
import { databaseTime } from "#postgres/db/clock.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";
import { findUnfinished, insertErasure } from "#postgres/erasures/erasures.ts";
import { becomeOriginal, COPY, isCopy, markAsCopy } from "#postgres/restores/copies.ts";
import {
  fenceSenders,
  findHold,
  findLatestHold,
  type Hold,
  lockHold,
  markLogRestored,
  noteErasedList,
  placeHold,
  releaseHold,
} from "#postgres/restores/hold.ts";
import { type LateSubscription, listLateSubscriptions } from "#postgres/restores/late-changes.ts";
import { noteOutboxes } from "#postgres/restores/outboxes.ts";
import { lastAuditedBefore, listForReview, type Review } from "#postgres/restores/review.ts";
import { compareSchema, listMigrations } from "#postgres/schema/migrate.ts";
import { weirCommand } from "#runtime/installation.ts";
import { OperatorError } from "#runtime/service.ts";

import { formatErasureName } from "../../server/erasures/mappers.ts";
import { confirmRestore, type RestoreRequest } from "./confirm.ts";
import { describeHold, EVENTS_TO_RESEND, formatTime } from "../../server/restores/describe.ts";
import { resendAfterRestore, warnBeforeStarting, type RestoreOutboxes, warnOfOutboxes } from "./outboxes.ts";

const command = (args: string): string => `\`${weirCommand(args)}\``;

const NO_LIST =
  "WARNING: No list of erased events was given. Events that were erased after the backup come back whole, from the backup or " +
  "from the event log. They can be searched, and are delivered once the hold ends.";

const CANCELLATIONS_UNDONE =
  "Deliveries that were cancelled after the backup are no longer cancelled, and are sent once the hold ends. Cancel them " +
  "again before that, when the outboxes have no resent entries pending. docs/operating/restore.md says how.";

const AS_IN_BACKUP =
  "These are as in the backup, even if they were revoked, deleted, changed or made private since:";

const LOG_RESTORED =
  "The event log is in this database, so events that were accepted after the backup are lost, unless an outbox or their " +
  "producer sends them again. Older tail cursors have expired.";

const ONLY_A_COPY =
  "Nothing outside this database was changed: no outbox, topic or index. If this is a rehearsal, you are done.";

const SKIP_IN_REHEARSAL =
  "If this is a rehearsal, you are done. Skip the steps below, after which this database would send real webhooks.";

/**
 * Puts a restored database on hold, unless it is, queues the erasure of the items, and has the outboxes resend what the
 * event log has lost, unless {@link confirmRestore} takes the database for a copy. Returns the report for the operator.
 *
 * @throws OperatorError before anything changes, if the hold would not be kept or is not confirmed.
 */
export async function holdRestored(
  db: Database,
  erased: readonly ErasedItem[] | undefined,
  outboxes?: RestoreOutboxes,
  request?: RestoreRequest,
): Promise<string> {
  await requireSchema(db);
  const ids = outboxes?.databases.map(({ id }) => id) ?? [];
  const { isOriginal, place, mayBeRehearsal } =
    request === undefined ? { isOriginal: true } : await confirmRestore(db, request, ids.length > 0);
  const { hold, hasLog } = await transaction(db, async (tx) => {
    let placed = await placeHold(tx);
    // OpenSearch was not restored with them, so they can have values that were erased since the backup.
    await discardGroups(tx);
    await (isOriginal ? becomeOriginal(tx, place) : markAsCopy(tx));
    if (erased !== undefined)
      placed = await noteErasedList(
        tx,
        placed,
        erased.length === 0 ? placed.erasure : await queueErasure(tx, erased),
      );
    if (!(await markLogRestored(tx))) return { hold: placed, hasLog: false };
    return { hold: await noteOutboxes(tx, placed, ids), hasLog: true };
  });
  await fenceSenders(db);
  const contents = [
    describeList(hold, erased),
    AS_IN_BACKUP,
    (await listForReview(db)).map(describeReview).join("\n"),
  ];
  if (!isOriginal) return [...contents, `${COPY.message} ${ONLY_A_COPY}\n${COPY.remedy}`].join("\n\n");
  const resends = hasLog ? [LOG_RESTORED, await resendAfterRestore(db, hold, outboxes)] : [];
  // Each resend is recorded in the hold.
  const warnings = warnBeforeStarting((await findHold(db.pool)) ?? hold);
  return [
    `${describeHold(hold)} Events are still accepted and stored. The API keys of the backup can only publish.`,
    ...resends,
    CANCELLATIONS_UNDONE,
    ...contents,
    ...warnings,
    ...(mayBeRehearsal ? [SKIP_IN_REHEARSAL] : []),
    describeNextSteps(await lastAuditedBefore(db, hold), hasLog && warnings.length === 0),
  ].join("\n\n");
}

/**
 * Makes a database that has lost no write the original. It places no hold, and has no outbox resend. Returns the report for the operator.
 *
 * @throws OperatorError if the database is on hold, because it was then restored.
 */
export async function takeOverWithoutHold(db: Database): Promise<string> {
  await requireSchema(db);
  return transaction(db, async (tx) => {
    if (!(await isCopy(tx))) return "This database is the original already. Nothing was changed.";
    if ((await findHold(tx)) !== undefined)
      throw new OperatorError(
        `Nothing was changed, because this database is on hold after a restore. Leave out --nothing-lost, and end the hold with ${command("restore --release")}.`,
      );
    // A worker notes the new place when it starts.
    await becomeOriginal(tx, undefined);
    return "This database is now the original, and Weir can start on it. Nothing is on hold.";
  });
}

/**
 * Ends the hold, if there is one. Returns the report for the operator, which names the late changes of the latest hold either way.
 *
 * @throws OperatorError while an erasure has not completed.
 */
export async function releaseRestored(db: Database): Promise<string> {
  await requireSchema(db);
  return transaction(db, async (tx) => {
    const hold = await lockHold(tx);
    if (hold === undefined) {
      const latest = await findLatestHold(tx);
      const late = latest === undefined ? [] : await warnOfLateChanges(tx, latest);
      if (late.length === 0) return "Nothing is on hold.";
      return [
        `Nothing is on hold. The latest hold ended at ${formatTime(latest!.releasedAt!)}.`,
        ...late,
      ].join("\n\n");
    }
    // Indices that have expired since the backup count as lost until retention removes them, which waits for the hold.
    const lostEvents = countMissing(await listIndexLosses(tx));
    const unfinished = await findUnfinished(tx, hold.erasure, lostEvents);
    if (unfinished !== undefined) {
      const name = formatErasureName(unfinished.id);
      throw new OperatorError(
        unfinished.id === hold.erasure && unfinished.state === "CANCELLED"
          ? `The hold stays, because ${name} was cancelled. Queue the list again with ${command("restore --erased FILE")}.`
          : `The hold stays, because ${name} has not completed. It needs workers with the roles persist and maintain, and waits ` +
              `until they have stored what the event log has. Follow it with ${command(`erasures get ${name}`)}, then run this again.`,
      );
    }
    await releaseHold(tx, hold);
    const late = await warnOfLateChanges(tx, hold);
    const released = "The hold has ended. API keys, tenants' access, webhooks, pulls and retention resume.";
    const noList = `${NO_LIST} If you have not done so, run ${command("erasures apply FILE --yes")} now.`;
    const resend = `${EVENTS_TO_RESEND} When they have, run ${command("audit --acknowledge-loss")}.`;
    const mayLackEvents = hold.resendSince !== null && hold.acknowledgedAt === null;
    return [
      released,
      ...(mayLackEvents ? [resend] : []),
      ...(hold.hasErasedList ? [] : [noList]),
      ...warnOfOutboxes(hold),
      ...late,
    ].join("\n\n");
  });
}

async function requireSchema(db: Database): Promise<void> {
  const { pending, unknown } = await compareSchema({ probes: db.pool });
  if (unknown.length > 0)
    throw new OperatorError(
      `Nothing was changed, because a newer version of Weir has applied ${listMigrations(unknown)}. Use that version.`,
    );
  if (pending[0]?.startsWith("0001_") === true)
    throw new OperatorError(
      "This database has no tables of Weir. Load the backup, or correct WEIR_DATABASE_URL.",
    );
  if (pending.length > 0)
    throw new OperatorError(
      `Nothing is on hold, because the database lacks ${listMigrations(pending)}. Run ${command("migrate")}, and then this again, ` +
        "before any server or worker starts.",
    );
}

/** A worker records the log's end offsets when it begins, so the erasure covers every event that is stored again. */
async function queueErasure(tx: Tx, items: readonly ErasedItem[]): Promise<bigint> {
  const erasure = {
    reason: "restore",
    counts: { events: items.filter(({ name }) => name.startsWith("events/")).length },
    outboxes: [],
    startedBy: "weir restore",
    startedAt: await databaseTime(tx),
  };
  return (await insertErasure(tx, erasure, items)).id;
}

/**
 * The steps after the hold was placed. Only the operator knows whether changes were lost, so with `hasShortForm` they choose
 * between the two procedures of docs/operating/restore.md.
 */
function describeNextSteps(lastAuditedAt: bigint | undefined, hasShortForm: boolean): string {
  const changes =
    lastAuditedAt === undefined
      ? "every change"
      : `each change since ${formatTime(lastAuditedAt)}, and any that was under way then`;
  const shortForm = `  If there is no change to repeat, and Weir has not yet run on the restored database:
  1. Start Weir as you usually do.
  2. Run ${command("restore --release")}.

  Otherwise:
`;
  return `Next:
  Look up ${changes}.
  The servers' logs have them, as "Audited change". docs/operating/restore.md says how.

${hasShortForm ? shortForm : ""}  1. Start the servers, but no worker yet. If you use an API key, get one that is not on hold:
     ${weirCommand("keys create ID --local")}
  2. Create subscriptions and expectations, widen filters and make types public again. An event that is stored before that
     gets no delivery from them.
  3. Start the workers, wait until they have stored everything, and repeat the other changes.
  4. Run ${command("restore --release")}.`;
}

function describeList(hold: Hold, erased: readonly ErasedItem[] | undefined): string {
  const again = `run ${command("restore --erased FILE")} with the latest output of \`weir erasures export\``;
  if (!hold.hasErasedList) return `${NO_LIST} Unless nothing was erased since, ${again}.`;
  if (hold.erasure === null)
    return `The list of erased events is empty, which is right if nothing was ever erased. Otherwise, ${again}.`;
  const name = formatErasureName(hold.erasure);
  if (erased === undefined || erased.length === 0)
    return `The list of erased events was queued before, as ${name}. If the database was restored since, ${again}.`;
  const latest = erased.reduce((max, { erasedAt }) => (erasedAt > max ? erasedAt : max), erased[0]!.erasedAt);
  return (
    `The list of erased events is queued as ${name}. Entries: ${erased.length}, the last erased at ${formatTime(latest)}. ` +
    "It lacks the events that had expired by then, so with a retention, each erasure since the backup is a change to repeat."
  );
}

function describeReview({ title, command: args, count, names }: Review): string {
  const more = count > names.length ? [`and ${count - names.length} more: ${weirCommand(args)}`] : [];
  return [`  ${title}: ${count}`, ...names, ...more].join("\n    ");
}

const CHANGES: Readonly<Record<LateSubscription["change"], string>> = {
  created: "It was created.",
  filter: "Its filter was changed.",
  publicType: "An event type was made public.",
};

/** Returns a warning if subscriptions were changed too late for the events that were stored during a hold that has ended. */
async function warnOfLateChanges(tx: Tx, hold: Hold): Promise<string[]> {
  const { lastStoredAt } = hold;
  const late = await listLateSubscriptions(tx, hold);
  if (late.length === 0) return [];
  // `--since` selects by the event's own time, which can be far older than the backup.
  const filter = lastStoredAt === null ? "" : ` --filter 'receive_time >= "${formatTime(lastStoredAt)}"'`;
  const lines = late.map(({ id, change }) => {
    const name = formatSubscriptionName(id);
    const recover = `deliveries recover ${name} --mode missing --allow-repeats --since ${formatTime(0n)}${filter}`;
    return `  ${name}: ${CHANGES[change]}\n    ${weirCommand(recover)}`;
  });
  return [
    "WARNING: These subscriptions were changed after the workers had started, so they can lack deliveries of the events since the " +
      "backup. Nothing was queued. Each command shows what is missing, and queues it if you add --yes. If workers ran on this " +
      `database before the hold, as after a failover, move the filter's time to well before the loss.\n${lines.join("\n")}`,
  ];
}
