import { createInterface } from "node:readline";

import { type Database } from "#postgres/db/pool.ts";
import { findRunningProcesses, listProcesses } from "#postgres/db/version-gate.ts";
import { describeDatabase } from "#postgres/schema/chosen-database.ts";
import { OperatorError } from "#runtime/service.ts";

/** A script can run in a terminal too, and must not wait there for ever. */
const ANSWER_WAIT_MS = 30_000;

/**
 * Says so if a server or worker is using the database at `url`, because that is rarely a database which was just restored. If
 * `mayAsk` is set and there is a terminal, it then asks whether to go on. No answer counts as yes.
 *
 * @throws OperatorError if the answer is not yes.
 */
export async function confirmIfInUse(db: Database, url: string, mayAsk: boolean): Promise<void> {
  const processes = await findRunningProcesses(db.pool);
  if (processes.length === 0) return;
  process.stderr.write(
    `The database ${await describeDatabase(db.pool, url)} is in use by ${listProcesses(processes)}.\n` +
      "This command is for a database that was restored from a backup. It stops webhooks, pulls and tenants' access until the hold ends, and can expire tail cursors.\n",
  );
  if (!mayAsk || !process.stdin.isTTY || !process.stderr.isTTY) return;
  process.stderr.write(
    `Put it on hold? Type yes or no. Without an answer, the hold begins in ${ANSWER_WAIT_MS / 1_000} seconds: `,
  );
  const answer = await readAnswer();
  if (answer === undefined) process.stderr.write("\nThere was no answer.\n");
  else if (!/^y(es)?$/i.test(answer.trim())) throw new OperatorError("Nothing was changed.");
}

/** The end of the input is no answer, because a script's terminal may have no input at all. */
async function readAnswer(): Promise<string | undefined> {
  // Raw mode would suspend a command that runs in the background, as it does under `timeout`.
  using lines = createInterface({ input: process.stdin, terminal: false });
  const { promise, resolve } = Promise.withResolvers<string | undefined>();
  using _timer = setTimeout(resolve, ANSWER_WAIT_MS, undefined);
  lines.once("line", resolve);
  return await promise;
}
