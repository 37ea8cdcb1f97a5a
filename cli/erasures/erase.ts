import { buffer } from "node:stream/consumers";

import { HOW_TO_FINISH } from "../../lib/frontend/erasures.ts";
import { ErasureState } from "../../sdk/admin.ts";
import { type Context, handle } from "../command/admin.ts";
import { integer } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { decodeText } from "../command/text.ts";
import { UsageError } from "../command/usage-error.ts";
import { ERASE_SCOPE, follow } from "./follow.ts";
import { describeErasure } from "./format.ts";

interface Options {
  readonly containing?: string;
  readonly yes?: true;
  readonly reason?: string;
  readonly expectedCount?: number;
  readonly cancelDeliveries?: true;
  readonly wait: boolean;
}

/** The server counts the matches first. */
const LONG_CALL = { timeoutMs: 120_000 };
const MAX_UNCONFIRMED = 10_000n;
const WHAT_A_FILTER_MISSES =
  "A filter is exact. It can miss another letter case, another field, a member's name, a URL parameter, JSON inside a " +
  "string, and a payload that is not searchable. To look for a text in every event, use --containing TEXT. " +
  "You also need it for the JSON in a form's field payload, as from GitHub, if Weir 0.12 or older stored the event.\n";
const WHAT_A_TEXT_MISSES =
  "An erased event keeps its source, id, type and tenant, even if they have the text.\n";
const UNFINISHED_DELIVERIES =
  `The erasure is refused while those deliveries are unfinished or failed. ${HOW_TO_FINISH} ` +
  "Or add --cancel-deliveries, and they are never sent.\n";
const WAITS_FOR_STORING =
  "The erasure waits until the accepted events are stored, because they may have deliveries to make. " +
  "If storing takes more than ten seconds, it is refused. To see why storing is behind, run: weir status\n";

/** Defines `weir erase`. */
export function define(command: WeirCommand): void {
  command
    .description(
      "Permanently erase the data, subject and extensions of the events that match a filter or contain a text. " +
        "Without --yes, it only shows what would be erased. See docs/operating/erasure.md.",
    )
    .argument(
      "[filter]",
      "a filter on fields, or - to read it from standard input and keep it out of the shell's history",
    )
    .option(
      "--containing <text>",
      "read every event, or only the events that the filter matches, and erase the events that contain this text in any case or escaping; - reads the text from standard input",
    )
    .option("--yes", "erase, instead of showing what would be erased")
    .option("--reason <text>", "why, such as a ticket number; it is kept, so do not name the person")
    .option("--expected-count <n>", "the number of matching events, required above 10,000", integer(0))
    .option("--cancel-deliveries", "allow the erasure to cancel unfinished or failed deliveries for good")
    .option("--no-wait", "return once the erasure has started");
  handle(command, ERASE_SCOPE, erase, {
    1: "the expected count is missing or wrong, deliveries are unfinished or failed, or the erasure was cancelled",
  });
}

async function erase(
  { client, options, print }: Context<Options>,
  argument: string | undefined,
): Promise<number> {
  const { yes = false, reason = "", expectedCount, cancelDeliveries = false } = options;
  const response = await client.erasures.startErasure(
    {
      ...(await readSelection(argument, options.containing)),
      reason,
      dryRun: !yes,
      // Sent even if false, so that a server that would cancel them regardless rejects the request.
      cancelDeliveries,
      ...(expectedCount !== undefined && { expectedCount: BigInt(expectedCount) }),
    },
    LONG_CALL,
  );
  let erasure = response.erasure!;
  if (erasure.state === ErasureState.RUNNING) {
    const what = yes ? erasure.name : `a dry run, ${erasure.name}`;
    process.stderr.write(
      `Started ${what}. To see its progress, run: weir erasures get ${erasure.name}\n` +
        `Interrupting this command does not stop it. This does: weir erasures cancel ${erasure.name}\n`,
    );
    if (options.wait) erasure = await follow(client, erasure);
  }
  const examples = erasure.byText ? erasure.examples : response.examples;
  await print(
    [{ ...response, erasure, examples } as typeof response],
    describeErasure({ ...erasure, examples }),
  );
  process.stderr.write(erasure.byText ? WHAT_A_TEXT_MISSES : WHAT_A_FILTER_MISSES);
  if (!yes && erasure.state === ErasureState.COMPLETED) {
    const { events, unstoredRecords } = erasure.counts!;
    const flags = events > MAX_UNCONFIRMED ? `--yes --expected-count ${events}` : "--yes";
    process.stderr.write(
      `This is a plan, and nothing was changed. Add ${flags} to erase. That cannot be undone.\n`,
    );
    if (!cancelDeliveries && erasure.unfinishedDeliveries.some(({ expectation }) => !expectation))
      process.stderr.write(UNFINISHED_DELIVERIES);
    if (!cancelDeliveries && !erasure.byText && unstoredRecords > 0n) process.stderr.write(WAITS_FOR_STORING);
  }
  return erasure.state === ErasureState.CANCELLED ? 1 : 0;
}

/** With a text, the filter goes into `containing`, and the request's own filter stays empty. */
async function readSelection(argument = "", containing: string | undefined) {
  if (argument === "-" && containing === "-")
    throw new UsageError("Only one of the filter and the text can come from standard input.");
  const read = async (value: string): Promise<string> => (value === "-" ? readStandardInput() : value);
  const filter = await read(argument);
  // With `--containing Anna Smith`, it would erase every Anna who has "Smith" anywhere.
  if (containing !== undefined && /^[^\s"=<>:]+$/.test(filter))
    throw new UsageError(
      "The word after the text would be a filter. Put quotes around a text that has spaces, and start one erasure for each text. " +
        `To narrow by a word, write it as a phrase: '"word"'.`,
    );
  if (containing !== undefined) return { containing: { text: await read(containing), filter } };
  if (filter.trim() === "")
    throw new UsageError(
      "Give a filter, or --containing with a text. An empty filter would match every event.",
    );
  return { filter };
}

function readStandardInput(): Promise<string> {
  return buffer(process.stdin)
    .then(decodeText)
    .catch((error: Error) => {
      throw new UsageError(`Cannot read standard input: ${error.message}`);
    });
}
