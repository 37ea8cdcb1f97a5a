import { buffer } from "node:stream/consumers";

import { ErasureState } from "../../sdk/admin.ts";
import { type Context, handle } from "../command/admin.ts";
import { integer } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { decodeText } from "../command/text.ts";
import { UsageError } from "../command/usage-error.ts";
import { ERASE_SCOPE, follow } from "./follow.ts";
import { describeErasure } from "./format.ts";

interface Options {
  readonly yes?: true;
  readonly reason?: string;
  readonly expectedCount?: number;
  readonly wait: boolean;
}

/** The server counts the matches first. */
const LONG_CALL = { timeoutMs: 120_000 };
const MAX_UNCONFIRMED = 10_000n;

/** Defines `weir erase`. */
export function define(command: WeirCommand): void {
  command
    .description(
      "Permanently erase the data, subject and extensions of the events that match a filter. " +
        "Without --yes, it only shows what would be erased. See docs/erasure.md.",
    )
    .argument(
      "<filter>",
      "a filter as for search, or - to read it from standard input and keep it out of the shell's history",
    )
    .option("--yes", "erase, instead of showing what would be erased")
    .option("--reason <text>", "why, such as a ticket number; it is kept, so do not name the person")
    .option("--expected-count <n>", "the number of matching events, required above 10,000", integer(0))
    .option("--no-wait", "return once the erasure has started");
  handle(command, ERASE_SCOPE, erase, {
    1: "the expected count is missing or wrong, or the erasure was cancelled",
  });
}

async function erase({ client, options, print }: Context<Options>, argument: string): Promise<number> {
  const { yes = false, reason = "", expectedCount } = options;
  const filter = argument === "-" ? await readStandardInput() : argument;
  if (filter.trim() === "") throw new UsageError("Give a filter. An empty one would match every event.");
  const response = await client.erasures.startErasure(
    {
      filter,
      reason,
      dryRun: !yes,
      ...(expectedCount !== undefined && { expectedCount: BigInt(expectedCount) }),
    },
    LONG_CALL,
  );
  let erasure = response.erasure!;
  if (!yes) {
    const { events } = erasure.counts!;
    const examples = response.examples.map((name) => `  ${name}\n`).join("");
    await print([response], `${describeErasure(erasure)}${examples && `\nThe first events:\n${examples}`}`);
    const flags = events > MAX_UNCONFIRMED ? `--yes --expected-count ${events}` : "--yes";
    process.stderr.write(
      `This is a plan, and nothing was changed. Add ${flags} to erase. That cannot be undone.\n`,
    );
    return 0;
  }
  process.stderr.write(
    `Started ${erasure.name}. To see its progress, run: weir erasures get ${erasure.name}\n`,
  );
  if (options.wait) erasure = await follow(client, erasure);
  await print([{ ...response, erasure } as typeof response], describeErasure(erasure));
  return erasure.state === ErasureState.CANCELLED ? 1 : 0;
}

function readStandardInput(): Promise<string> {
  return buffer(process.stdin)
    .then(decodeText)
    .catch((error: Error) => {
      throw new UsageError(`Cannot read standard input: ${error.message}`);
    });
}
