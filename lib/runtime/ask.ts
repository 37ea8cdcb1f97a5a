import { createInterface } from "node:readline";

import { OperatorError } from "./service.ts";

/** A script can run in a terminal too, and must not wait there for ever. */
const ANSWER_WAIT_MS = 30_000;

/**
 * Asks the operator of a command that has the option --yes.
 *
 * @param options what to add to the command in order to go ahead without a terminal.
 * @throws OperatorError unless there is a terminal, and the answer is yes.
 */
export async function requireYes(question: string, options = "--yes"): Promise<void> {
  const canAsk = process.stdin.isTTY && process.stderr.isTTY;
  if (canAsk) process.stderr.write(`${question} Type yes or no: `);
  const answer = canAsk ? await readAnswer() : undefined;
  if (answer === undefined)
    throw new OperatorError(
      `${canAsk ? "\nThere was no answer. " : ""}Nothing was changed. To go ahead, add ${options}.`,
    );
  if (!/^y(es)?$/i.test(answer.trim())) throw new OperatorError("Nothing was changed.");
}

/** Returns undefined if the input ends, or if nobody answers in time. */
async function readAnswer(): Promise<string | undefined> {
  // Raw mode would suspend a command that runs in the background, as it does under `timeout`.
  using lines = createInterface({ input: process.stdin, terminal: false });
  const { promise, resolve } = Promise.withResolvers<string | undefined>();
  using _timer = setTimeout(resolve, ANSWER_WAIT_MS, undefined);
  lines.once("line", resolve).once("close", () => resolve(undefined));
  return await promise;
}
