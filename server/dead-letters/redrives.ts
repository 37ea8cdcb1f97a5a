import { randomUUID } from "node:crypto";
import { type MessageInitShape } from "@bufbuild/protobuf";
import { Code, type ConnectError, type HandlerContext, type ServiceImpl } from "@connectrpc/connect";

import { quote } from "#core/violations.ts";
import { decodePageToken, encodePageToken, type PageTokenQuery } from "#core/search/page-token.ts";
import { type Violation } from "#core/reason.ts";
import { planByIndex, type ReplayOwner } from "#core/dead-letters/replay.ts";
import { describeStall } from "#core/stalled-job.ts";
import { type Topic } from "#event-log/topics.ts";
import {
  type DeadLetterAdminService,
  type RedriveSchema,
  RedriveState,
  type StartRedriveRequest,
} from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { selectDeadLetters } from "#postgres/dead-letters/dead-letters.ts";
import { type Database } from "#postgres/db/pool.ts";
import {
  controlRedrive,
  getRedrive,
  listRedrives,
  type Redrive,
  redriveName,
  type RedriveOutcome,
  startRedrive,
} from "#postgres/dead-letters/redrives.ts";

import { type AdminLimiter } from "../rpc/admin-limiter.ts";
import { auditKey } from "../audit/interceptor.ts";
import { callerOf } from "../auth/auth.ts";
import { type Selection, readSelection, rejectViolations } from "./selection.ts";
import { failureOf, toConnectError } from "../rpc/errors.ts";
import { readPageSize } from "../rpc/fields/page-size.ts";
import { fromMicros } from "../rpc/mappers.ts";

/** Options for {@link createRedrives}. */
export interface RedriveOptions {
  readonly database: Database;
  /** The only group and topic whose dead letters can be replayed. */
  readonly owner: ReplayOwner;
  /** The dead-letter topic. */
  readonly letters: Pick<Topic, "name">;
  /** The time limit for counting dead letters in a dry run, in milliseconds. */
  readonly scanMs: number;
  readonly withPermit: AdminLimiter;
}

type Methods = Pick<
  ServiceImpl<typeof DeadLetterAdminService>,
  "startRedrive" | "getRedrive" | "listRedrives" | "pauseRedrive" | "resumeRedrive" | "cancelRedrive"
>;

type RedriveMessage = MessageInitShape<typeof RedriveSchema>;

const DEFAULT_RATE = 1_000;
const MAX_RATE = 100_000;
const PAGE_QUERY: PageTokenQuery = { filter: "", order: "redrives, started_at desc" };
/** Dead letters counted per query. */
const COUNTED_LETTERS = 5_000;

/**
 * The redrive methods of DeadLetterAdminService. They only read and write redrive rows; the workers' redrive role does
 * the work.
 */
export function createRedrives(options: RedriveOptions): Methods {
  const { database, withPermit, owner } = options;
  const control =
    (to: "RUNNING" | "PAUSED" | "CANCELLED") =>
    ({ name }: { readonly name: string }, context: HandlerContext) => {
      const id = readName(name);
      return withPermit(context, async () => {
        const redrive = await controlRedrive(database, owner.group, id, to);
        if (redrive === undefined) throw notFound(name);
        if (redrive.state !== to && redrive.endedAt !== undefined) throw alreadyEnded(redrive);
        audit(context, { state: redrive.state, counts: redrive.counts });
        return { redrive: toMessage(redrive) };
      });
    };
  return {
    startRedrive(request, context) {
      const { choice: selection, maxPerSecond } = readStart(request);
      const isDry = request.dryRun ?? true;
      return withPermit(context, async () => {
        if (isDry) return countLetters(options, selection, maxPerSecond, context);
        const started = await startRedrive(database, {
          id: randomUUID(),
          group: owner.group,
          filter: selection.canonical,
          reason: selection.value.reason,
          maxPerSecond,
          startedBy: callerOf(context).principal,
        });
        if (started.begun === undefined) throw alreadyOpen(started.open);
        audit(context, { redrive: redriveName(started.begun.id) });
        return { redrive: toMessage(started.begun) };
      });
    },
    getRedrive({ name }, context) {
      const id = readName(name);
      return withPermit(context, async () => {
        const redrive = await getRedrive(database, owner.group, id);
        if (redrive === undefined) throw notFound(name);
        return { redrive: toMessage(redrive) };
      });
    },
    listRedrives({ pageSize, pageToken }, context) {
      const size = readPageSize(pageSize);
      const after = pageToken === "" ? undefined : decodePageToken(pageToken, PAGE_QUERY);
      rejectViolations([...size.violations, ...(after?.ok === false ? after.violations : [])]);
      const position = after?.ok ? { time: after.value.time, id: after.value.topic ?? "" } : undefined;
      return withPermit(context, async () => {
        const { group } = owner;
        // The extra row shows whether there is a next page.
        const found = await listRedrives(database, { group, after: position, limit: size.value + 1 });
        const redrives = found.slice(0, size.value);
        const last = found.length > size.value ? redrives.at(-1) : undefined;
        const cursor = last && { time: last.startedAt, topic: last.id, partition: 0, offset: 0n };
        return {
          redrives: redrives.map(toMessage),
          nextPageToken: cursor ? encodePageToken(cursor, PAGE_QUERY) : "",
        };
      });
    },
    pauseRedrive: control("PAUSED"),
    resumeRedrive: control("RUNNING"),
    cancelRedrive: control("CANCELLED"),
  };
}

function readStart({ filter, reason, maxPerSecond }: StartRedriveRequest): {
  readonly choice: Selection;
  readonly maxPerSecond: number;
} {
  const selection = readSelection({ filter, reason, pageToken: "", order: "oldest" });
  const violations: Violation[] = [...selection.violations];
  if (maxPerSecond < 0 || maxPerSecond > MAX_RATE) {
    const description = `max_per_second is ${maxPerSecond}. Use 1 to ${MAX_RATE}, or 0 for the default of ${DEFAULT_RATE}.`;
    violations.push({ field: "max_per_second", reason: "INVALID_REQUEST", description });
  }
  rejectViolations(violations);
  return { choice: selection, maxPerSecond: maxPerSecond === 0 ? DEFAULT_RATE : maxPerSecond };
}

/** Counts the expected outcomes for a dry run, using only the index. */
async function countLetters(
  { database, owner, letters, scanMs }: RedriveOptions,
  { value, canonical }: Selection,
  maxPerSecond: number,
  context: HandlerContext,
) {
  const until = performance.now() + scanMs;
  const counts: Partial<Record<RedriveOutcome, number>> = {};
  let { after } = value;
  let isTruncated = false;
  do {
    const page = await selectDeadLetters(database, {
      ...value,
      group: owner.group,
      letterTopic: letters.name,
      unresolved: true,
      isForReplay: true,
      after,
      limit: COUNTED_LETTERS,
      until,
    });
    for (const letter of page.deadLetters) {
      const action = planByIndex(letter, owner)?.action ?? "REPLAY";
      const outcome = action === "REPLAY" ? "REPLAYED" : action;
      counts[outcome] = (counts[outcome] ?? 0) + 1;
    }
    after = page.next;
    isTruncated = after !== undefined && (page.truncated || performance.now() >= until);
  } while (after !== undefined && !isTruncated && !context.signal.aborted);
  audit(context, { counts, truncated: isTruncated });
  const redrive: RedriveMessage = {
    filter: canonical,
    reason: value.reason ?? "",
    maxPerSecond,
    dryRun: true,
    counts: toCounts(counts),
    startedBy: callerOf(context).principal,
  };
  return { redrive, truncated: isTruncated };
}

function audit(context: HandlerContext, outcome: Readonly<Record<string, unknown>>): void {
  const entry = context.values.get(auditKey);
  if (entry !== undefined) entry.outcome = outcome;
}

const NAME = /^redrives\/([0-9a-f-]{36})$/;

function readName(name: string): string {
  const [, id] = NAME.exec(name) ?? [];
  if (id !== undefined) return id;
  const description =
    "A redrive's name must have the form redrives/{id}, as returned by StartRedrive and ListRedrives.";
  throw toConnectError(failureOf([{ field: "name", reason: "INVALID_NAME", description }]));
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
