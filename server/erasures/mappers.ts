import { type MessageInitShape } from "@bufbuild/protobuf";
import { type DeliveryCount, type Unfinished } from "#core/erasures/deliveries.ts";
import { canonicalName, type ErasedItem } from "#core/erasures/erasure.ts";
import { type Containing, MIN_TEXT_CHARACTERS } from "#core/erasures/scan.ts";
import { formatOutboxName } from "#core/outbox/name.ts";
import { type Result } from "#core/reason.ts";
import { describeStall } from "#core/stalled-job.ts";
import { reject } from "#core/violations.ts";
import {
  type ErasedItem as ItemMessage,
  type ErasedItemSchema,
  type ErasureSchema,
  ErasureState,
  type StartErasureRequest,
} from "#gen/weir/admin/v1/erasure_pb.ts";
import { isLeased } from "#postgres/db/lease.ts";
import { type ErasureRow } from "#postgres/erasures/erasures.ts";
import { createRequestFields, type RequestFields } from "../rpc/fields/fields.ts";
import { readFilterToSave } from "../rpc/fields/filter.ts";
import { fromMicros, fromOptionalMicros, toMicros } from "../rpc/mappers.ts";

type ErasureMessage = MessageInitShape<typeof ErasureSchema>;

/** What is known of an erasure before it starts. */
export type Planned = Pick<
  ErasureRow,
  "reason" | "counts" | "startedBy" | "startedAt" | "eventsExpireAt" | "deadLettersExpireAt"
>;

const MAX_ITEMS = 1_000;
const MAX_TEXT_LENGTH = 1_024;

/** The resource name of an erasure. */
export function formatErasureName(id: bigint): string {
  return `erasures/${id}`;
}

/** Returns the id in an erasure's name, or INVALID_NAME. */
export function parseErasureName(name: string): Result<bigint> {
  const id = /^erasures\/([1-9]\d{0,17})$/.exec(name)?.[1];
  if (id !== undefined) return { ok: true, value: BigInt(id) };
  return reject(
    "name",
    "INVALID_NAME",
    "An erasure's name must be erasures/{id}, as returned by ListErasures.",
  );
}

/** The result of a dry run. */
export function toDryRunMessage(planned: Planned, unfinished?: Unfinished): ErasureMessage {
  const counts = { ...planned.counts, cancelledDeliveries: unfinished?.total ?? 0 };
  return {
    ...toPlannedFields({ ...planned, counts }),
    dryRun: true,
    state: ErasureState.COMPLETED,
    unfinishedDeliveries: toDeliveryCounts(unfinished?.bySubscription),
  };
}

function toDeliveryCounts(counts: readonly DeliveryCount[] = []) {
  return counts.map(({ subscription, count, isExpectation }) => ({
    subscription,
    count: BigInt(count),
    expectation: isExpectation,
  }));
}

/** Converts an erasure to its message, which never has the filter or the text. */
export function toErasureMessage(row: ErasureRow): ErasureMessage {
  return {
    ...toPlannedFields({ ...row, counts: countsOf(row) }),
    ...toScanFields(row),
    name: formatErasureName(row.id),
    state: ErasureState[row.state],
    waitingFor: row.state === "RUNNING" ? waitOf(row, Date.now()) : (row.waitingFor ?? ""),
    error: row.error ?? "",
    unreachedOutboxes: row.unreachedOutboxes.map(formatOutboxName),
    cancelledDeliveries: toDeliveryCounts(row.cancelledDeliveries),
    updateTime: fromMicros(row.updatedAt),
    endTime: fromOptionalMicros(row.endedAt),
  };
}

function countsOf({ scan, counts }: ErasureRow): ErasureRow["counts"] {
  if (scan?.isDryRun === true) return { ...scan.counted, cancelledDeliveries: scan.unfinished?.total ?? 0 };
  return scan?.isCounting === true ? { examinedEvents: scan.counted.examinedEvents ?? 0 } : counts;
}

function toScanFields({ scan, state, phase, cursor }: ErasureRow) {
  if (scan === null) return {};
  return {
    byText: true,
    dryRun: scan.isDryRun,
    counting: scan.isCounting && state === "RUNNING",
    scanTime: fromOptionalMicros(phase === "EVENTS" && cursor !== null ? BigInt(cursor[0]!) : null),
    examples: [...scan.examples],
    unfinishedDeliveries: toDeliveryCounts(scan.isDryRun ? scan.unfinished?.bySubscription : []),
    nearMissExamples: [...(scan.nearMisses ?? [])],
    unexaminedExamples: [...(scan.unexamined ?? [])],
  };
}

function waitOf(row: ErasureRow, now: number): string {
  if (row.epoch === 0n) return "No worker with the maintain role has started it yet.";
  const job = { ...row, role: "maintain", isLeased: isLeased(row, now), hasError: row.error !== null };
  const hasWorkerDied = row.owner !== null && !job.isLeased;
  return (hasWorkerDied ? null : row.waitingFor) ?? describeStall(job, now);
}

function toPlannedFields(planned: Planned) {
  const { reason, counts, startedBy, eventsExpireAt: events, deadLettersExpireAt: deadLetters } = planned;
  const isLater = events !== null && (deadLetters === null || deadLetters > events);
  return {
    reason,
    counts: Object.fromEntries(Object.entries(counts).map(([name, count]) => [name, BigInt(count)])),
    kafkaExpireTime: fromOptionalMicros(isLater && (counts.deadLetters ?? 0) > 0 ? deadLetters : events),
    startedBy,
    startTime: fromMicros(planned.startedAt),
  };
}

/** Converts an entry of the list to its message. */
export function toItemMessage(item: ErasedItem): MessageInitShape<typeof ErasedItemSchema> {
  const { name, time, isTimeless, erasedAt, erasedBy } = item;
  return { name, time: fromMicros(time), timeless: isTimeless, eraseTime: fromMicros(erasedAt), erasedBy };
}

/** Adds a violation unless PostgreSQL can keep the text. */
export function checkText(field: string, text: string, fields: RequestFields): void {
  if (text.length > MAX_TEXT_LENGTH || text.includes("\0"))
    fields.check(field, `${field} must have at most ${MAX_TEXT_LENGTH} characters, and no NUL.`);
}

/** Returns what a request with `containing` asks for, or throws all its violations. They never quote the text. */
export function readContaining({ filter, reason, containing }: StartErasureRequest): Containing {
  const fields = createRequestFields();
  const text = containing?.text.trim() ?? "";
  const narrowing = containing?.filter ?? "";
  checkText("reason", reason, fields);
  checkText("containing.text", text, fields);
  if (Array.from(text.slice(0, MAX_TEXT_LENGTH).normalize()).length < MIN_TEXT_CHARACTERS)
    fields.check(
      "containing.text",
      `The text needs at least ${MIN_TEXT_CHARACTERS} characters. A shorter one would match too much, so erase it with a filter on its field.`,
    );
  if (/[\n\r]/.test(text))
    fields.check(
      "containing.text",
      "The text has several lines. It cannot be a list, so start one erasure for each. A space also matches a line break.",
    );
  if (filter !== "")
    fields.check(
      "filter",
      "With containing, leave filter empty. To narrow the events that are searched, use containing.filter.",
    );
  const read = fields.take(readFilterToSave(narrowing), "containing.filter");
  fields.throwIfInvalid();
  return { text, filter: read!.saved };
}

/** Returns the valid items of a request, and adds a violation for each other. */
export function readItems(messages: readonly ItemMessage[], fields: RequestFields): ErasedItem[] {
  if (messages.length === 0 || messages.length > MAX_ITEMS) {
    fields.check("items", `Send from 1 to ${MAX_ITEMS} items at a time.`);
    return [];
  }
  return messages.flatMap((message, index) => {
    const { timeless: isTimeless, erasedBy } = message;
    const name = canonicalName(message.name);
    const [time, erasedAt] = [message.time, message.eraseTime].map((each) => each && toMicros(each));
    checkText(`items[${index}].erased_by`, erasedBy, fields);
    if (name !== undefined && time !== undefined && erasedAt !== undefined)
      return { name, time, isTimeless, erasedAt, erasedBy };
    const description = "An item needs the name of an event or a dead letter, a time and an erase_time.";
    fields.check(`items[${index}]`, description);
    return [];
  });
}
