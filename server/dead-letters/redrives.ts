import { randomUUID } from "node:crypto";
import { type MessageInitShape } from "@bufbuild/protobuf";
import { Code, type ConnectError, type HandlerContext, type ServiceImpl } from "@connectrpc/connect";

import { toSavedText } from "#core/filter/saved.ts";
import { quote } from "#core/violations.ts";
import { planByIndex } from "#core/dead-letters/replay.ts";
import { describeStall } from "#core/stalled-job.ts";
import { selectForReplay } from "#event-log/dead-letters/replay.ts";
import {
  type DeadLetterAdminService,
  type RedriveSchema,
  RedriveState,
  type StartRedriveRequest,
} from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { databaseTime } from "#postgres/db/clock.ts";
import {
  controlRedrive,
  getRedrive,
  listRedrives,
  type Redrive,
  redriveName,
  type RedriveOutcome,
  startRedrive,
} from "#postgres/dead-letters/redrives.ts";

import { auditOutcome } from "../audit/interceptor.ts";
import { callerOf } from "../auth/auth.ts";
import { type Selection, readSelection, warnOfConflicts } from "./selection.ts";
import { invalidField, toConnectError } from "../rpc/errors.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";
import { readPage, rowTokens } from "../rpc/fields/pages.ts";
import { fromMicros } from "../rpc/mappers.ts";
import { type DeadLetterOptions } from "./options.ts";

type Methods = Pick<
  ServiceImpl<typeof DeadLetterAdminService>,
  "startRedrive" | "getRedrive" | "listRedrives" | "pauseRedrive" | "resumeRedrive" | "cancelRedrive"
>;

type RedriveMessage = MessageInitShape<typeof RedriveSchema>;

const DEFAULT_RATE = 1_000;
const MAX_RATE = 100_000;
/** Dead letters counted per query. */
const COUNTED_LETTERS = 5_000;

/**
 * The redrive methods of DeadLetterAdminService. They only read and write redrive rows; the workers' redrive role does
 * the work.
 */
export function createRedrives(options: DeadLetterOptions): Methods {
  const { db, withPermit, owner } = options;
  const control =
    (to: "RUNNING" | "PAUSED" | "CANCELLED") =>
    ({ name }: { readonly name: string }, context: HandlerContext) => {
      const id = readName(name);
      return withPermit(context, async () => {
        const redrive = await controlRedrive(db, owner.group, id, to);
        if (redrive === undefined) throw notFound(name);
        if (redrive.state !== to && redrive.endedAt !== undefined) throw alreadyEnded(redrive);
        auditOutcome(context, { state: redrive.state, counts: redrive.counts });
        return { redrive: toMessage(redrive) };
      });
    };
  return {
    startRedrive(request, context) {
      const { selection, savedFilter, maxPerSecond, snapshot } = readStart(request);
      const isDry = request.dryRun ?? true;
      return withPermit(context, async () => {
        const warnings = await warnOfConflicts(options, selection);
        const now = await databaseTime(db.pool);
        // With a later time, a redrive would replay the dead letters that it causes.
        const snapshotTime = snapshot !== undefined && snapshot < now ? snapshot : now;
        const { counts, truncated } = await countLetters(options, selection, snapshotTime, context.signal);
        const startedBy = callerOf(context).principal;
        if (isDry) {
          auditOutcome(context, { counts, truncated });
          const redrive: RedriveMessage = {
            filter: selection.canonical,
            reason: selection.value.reason ?? "",
            maxPerSecond,
            dryRun: true,
            counts: toCounts(counts),
            startedBy,
            snapshotTime: fromMicros(snapshotTime),
          };
          return { redrive, truncated, warnings };
        }
        context.signal.throwIfAborted();
        const started = await startRedrive(db, {
          id: randomUUID(),
          group: owner.group,
          filter: savedFilter,
          reason: selection.value.reason,
          maxPerSecond,
          startedBy,
          snapshotTime,
          planned: truncated ? undefined : Object.values(counts).reduce((sum, count) => sum + count, 0),
        });
        if (started.begun === undefined) throw alreadyOpen(started.open);
        auditOutcome(context, { redrive: redriveName(started.begun.id) });
        return { redrive: toMessage(started.begun), warnings };
      });
    },
    getRedrive({ name }, context) {
      const id = readName(name);
      return withPermit(context, async () => {
        const redrive = await getRedrive(db, owner.group, id);
        if (redrive === undefined) throw notFound(name);
        return { redrive: toMessage(redrive) };
      });
    },
    async listRedrives(request, context) {
      const { after, limit, toPage } = readPage(request, rowTokens("redrives, started_at desc"));
      const query = { group: owner.group, after: after && { time: after.time!, id: after.textId! }, limit };
      const rows = await withPermit(context, () => listRedrives(db, query));
      const { items, nextPageToken } = toPage(rows, ({ startedAt, id }) => ({ time: startedAt, textId: id }));
      return { redrives: items.map(toMessage), nextPageToken };
    },
    pauseRedrive: control("PAUSED"),
    resumeRedrive: control("RUNNING"),
    cancelRedrive: control("CANCELLED"),
  };
}

function readStart(request: StartRedriveRequest): {
  selection: Selection;
  savedFilter: string;
  maxPerSecond: number;
  snapshot: bigint | undefined;
} {
  const { maxPerSecond } = request;
  const fields = createRequestFields();
  const selection = readSelection(request, "oldest", fields);
  const savedFilter = fields.take(toSavedText(selection.canonical, selection.value.filter)) ?? "";
  if (maxPerSecond < 0 || maxPerSecond > MAX_RATE) {
    const description = `max_per_second is ${maxPerSecond}. Use 1 to ${MAX_RATE}, or 0 for the default of ${DEFAULT_RATE}.`;
    fields.check("max_per_second", description);
  }
  const snapshot = fields.time("snapshot_time", request.snapshotTime);
  fields.throwIfInvalid();
  return { selection, savedFilter, snapshot, maxPerSecond: maxPerSecond === 0 ? DEFAULT_RATE : maxPerSecond };
}

/** Counts the expected outcomes, using only the index. */
async function countLetters(
  options: DeadLetterOptions,
  { value }: Selection,
  snapshotTime: bigint,
  signal: AbortSignal,
) {
  const selected = { ...value, now: Number(snapshotTime / 1_000n), recordedBefore: snapshotTime };
  const until = performance.now() + options.scanMs;
  const counts: Partial<Record<RedriveOutcome, number>> = {};
  let { after } = value;
  let isTruncated = false;
  do {
    const page = await selectForReplay(options, { ...selected, after, limit: COUNTED_LETTERS, until });
    for (const letter of page.deadLetters) {
      const outcome = planByIndex(letter, options.owner)?.action ?? "REPLAYED";
      counts[outcome] = (counts[outcome] ?? 0) + 1;
    }
    after = page.next;
    isTruncated = after !== undefined && (page.truncated || performance.now() >= until);
  } while (after !== undefined && !isTruncated && !signal.aborted);
  return { counts, truncated: after !== undefined };
}

const NAME = /^redrives\/([0-9a-f-]{36})$/;

function readName(name: string): string {
  const [, id] = NAME.exec(name) ?? [];
  if (id !== undefined) return id;
  const description =
    "A redrive's name must have the form redrives/{id}, as returned by StartRedrive and ListRedrives.";
  throw invalidField("name", "INVALID_NAME", description);
}

const STATES: Readonly<Record<Redrive["state"], RedriveState>> = {
  RUNNING: RedriveState.RUNNING,
  PAUSED: RedriveState.PAUSED,
  COMPLETED: RedriveState.COMPLETED,
  CANCELLED: RedriveState.CANCELLED,
};

function toMessage(redrive: Redrive): RedriveMessage {
  const { id, state, filter, reason, maxPerSecond, startedBy, startedAt, updatedAt, endedAt } = redrive;
  const job = { ...redrive, role: "redrive", hasError: redrive.error !== undefined };
  return {
    name: redriveName(id),
    state: STATES[state],
    filter,
    reason: reason ?? "",
    maxPerSecond,
    counts: toCounts(redrive.counts),
    startedBy,
    startTime: fromMicros(startedAt),
    snapshotTime: fromMicros(redrive.snapshotTime),
    ...(redrive.planned !== undefined && { planned: BigInt(redrive.planned) }),
    updateTime: fromMicros(updatedAt),
    ...(endedAt !== undefined && { endTime: fromMicros(endedAt) }),
    error: redrive.error ?? "",
    worker: redrive.owner ?? "",
    waitingFor: state === "RUNNING" ? describeStall(job, Date.now()) : "",
  };
}

function toCounts(counts: Redrive["counts"]): NonNullable<RedriveMessage["counts"]> {
  return {
    replayed: BigInt(counts.REPLAYED ?? 0),
    undecodable: BigInt(counts.UNDECODABLE ?? 0),
    foreignTopic: BigInt(counts.FOREIGN_TOPIC ?? 0),
    budgetExhausted: BigInt(counts.BUDGET_EXHAUSTED ?? 0),
    tooLarge: BigInt(counts.TOO_LARGE ?? 0),
    refused: BigInt(counts.REFUSED ?? 0),
  };
}

function notFound(name: string): ConnectError {
  return toConnectError({
    code: Code.NotFound,
    reason: "REDRIVE_NOT_FOUND",
    message: `The redrive ${quote(name)} was not found.`,
  });
}

function alreadyOpen(id: string | undefined): ConnectError {
  return toConnectError({
    code: Code.FailedPrecondition,
    reason: "REDRIVE_OPEN",
    message: `Another redrive is still open${id === undefined ? "" : `: ${redriveName(id)}`}. Wait for it to finish, or cancel it.`,
    ...(id !== undefined && { metadata: { redrive: redriveName(id) } }),
  });
}

function alreadyEnded({ id, state }: Redrive): ConnectError {
  return toConnectError({
    code: Code.FailedPrecondition,
    reason: "REDRIVE_ENDED",
    message: `The redrive ${redriveName(id)} is ${state.toLowerCase()}. Start a new one for the remaining dead letters.`,
    metadata: { state },
  });
}
