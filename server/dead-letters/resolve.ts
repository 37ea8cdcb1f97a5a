import { type MessageInitShape } from "@bufbuild/protobuf";
import { Code, type HandlerContext } from "@connectrpc/connect";
import { type DeadLetterIdentity, formatDeadLetterName } from "#core/dead-letters/name.ts";
import { utf8Length } from "#core/encoding/utf8.ts";
import {
  type ResolveDeadLettersRequest,
  type ResolveDeadLettersResponseSchema,
} from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { databaseTime } from "#postgres/db/clock.ts";
import {
  findDeadLetters,
  type IndexedDeadLetter,
  selectDeadLetters,
} from "#postgres/dead-letters/dead-letters.ts";
import { dismissDeadLetters } from "#postgres/dead-letters/resolution.ts";
import { auditOutcome } from "../audit/interceptor.ts";
import { callerOf } from "../auth/auth.ts";
import { toConnectError } from "../rpc/errors.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";
import { fromMicros } from "../rpc/mappers.ts";
import { toDeadLetterMessage } from "./mappers.ts";
import { type DeadLetterOptions } from "./options.ts";
import { readNames, readSelection, type Selection } from "./selection.ts";

/** Dismisses unresolved dead letters or, in a dry run, counts them. */
type Resolve = (letters: readonly IndexedDeadLetter[]) => Promise<void>;

const MAX_NOTE_BYTES = 1_024;
const SAMPLE_SIZE = 20;
/** Dead letters per transaction. */
const BATCH_SIZE = 2_000;

/** The ResolveDeadLetters handler. */
export function createResolve(options: DeadLetterOptions) {
  return (
    request: ResolveDeadLettersRequest,
    context: HandlerContext,
  ): Promise<MessageInitShape<typeof ResolveDeadLettersResponseSchema>> => {
    const { selection, names, snapshot } = readRequest(request);
    const dryRun = request.dryRun ?? true;
    const by = { principal: callerOf(context).principal, note: request.note };
    const sample: IndexedDeadLetter[] = [];
    let resolved = 0;
    const resolve: Resolve = async (letters) => {
      resolved += dryRun ? letters.length : await dismissDeadLetters(options.db, letters, by);
      sample.push(...letters.slice(0, SAMPLE_SIZE - sample.length));
      auditOutcome(context, { resolved });
    };
    return options.withPermit(context, async () => {
      const snapshotTime = snapshot ?? (await databaseTime(options.db.pool));
      let nextPageToken = "";
      if (names.length > 0) await resolve(await findUnresolved(options, names));
      else nextPageToken = await resolveSelected(options, selection, snapshotTime, resolve, context.signal);
      return {
        resolved: BigInt(resolved),
        sample: sample.map((letter) => toDeadLetterMessage(letter)),
        nextPageToken,
        snapshotTime: fromMicros(snapshotTime),
        dryRun,
      };
    });
  };
}

function readRequest(request: ResolveDeadLettersRequest) {
  const { filter, reason, pageToken, note, all, snapshotTime } = request;
  const fields = createRequestFields();
  const selection = readSelection({ ...request, unresolved: true }, "oldest", fields);
  const names = readNames(request.names, fields);
  const isSelection = filter.trim() !== "" || reason !== "" || all;
  if (request.names.length > 0 && (isSelection || pageToken !== ""))
    fields.check("names", "names cannot be combined with filter, reason, all or page_token.");
  if (request.names.length === 0 && !isSelection)
    fields.check("names", 'Set names, filter or reason. To resolve every dead letter, set "all": true.');
  if (utf8Length(note) > MAX_NOTE_BYTES || note.includes("\0"))
    fields.check("note", `The note can have at most ${MAX_NOTE_BYTES} bytes, and no NUL character.`);
  const snapshot = fields.time("snapshot_time", snapshotTime);
  fields.throwIfInvalid();
  return { selection, names, snapshot };
}

/** @throws ConnectError if a name is not one of this group's dead letters. */
async function findUnresolved(
  { db, owner }: DeadLetterOptions,
  names: readonly DeadLetterIdentity[],
): Promise<readonly IndexedDeadLetter[]> {
  const wanted = new Map(names.map((identity) => [formatDeadLetterName(identity), identity]));
  const own = [...wanted.values()].filter(({ group }) => group === owner.group);
  const found = await findDeadLetters(db, own);
  for (const letter of found) wanted.delete(formatDeadLetterName(letter));
  if (wanted.size === 0) return found.filter(({ state }) => state === "UNRESOLVED");
  throw toConnectError({
    code: Code.NotFound,
    reason: "DEAD_LETTER_NOT_FOUND",
    message: `${wanted.size} of the named dead letters were not found, so none was resolved.`,
    violations: Array.from(wanted, ([name, { group }]) => ({
      field: name,
      reason: "DEAD_LETTER_NOT_FOUND",
      description:
        group === ""
          ? "A foreign record does not count as unresolved. It disappears when the event log deletes it."
          : `The consumer group ${owner.group} has no such dead letter.`,
    })),
  });
}

/** Resolves matching dead letters until time runs out, and returns the token for the rest. */
async function resolveSelected(
  { db, owner, scanMs }: DeadLetterOptions,
  { value, tokenAfter }: Selection,
  snapshotTime: bigint,
  resolve: Resolve,
  signal: AbortSignal,
): Promise<string> {
  const until = performance.now() + scanMs;
  let { after } = value;
  do {
    signal.throwIfAborted();
    const page = await selectDeadLetters(db, {
      ...value,
      group: owner.group,
      letterTopic: undefined,
      unresolved: true,
      now: Number(snapshotTime / 1_000n),
      recordedBefore: snapshotTime,
      after,
      limit: BATCH_SIZE,
      until,
    });
    await resolve(page.deadLetters);
    after = page.next;
  } while (after !== undefined && performance.now() < until);
  return tokenAfter(after);
}
