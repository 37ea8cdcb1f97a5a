import type pg from "pg";

import { UnreplicatedCommitError } from "./errors.ts";

/**
 * If the wait for a synchronous standby is cancelled, PostgreSQL reports the commit as a success, with only a warning. This
 * fails the statement and its connection instead, which every caller already takes to mean that the outcome is unknown.
 */
export function rejectUnreplicatedCommits(client: pg.Client): void {
  client.on("notice", ({ routine }) => {
    // The message may be translated, and its SQLSTATE is that of any warning.
    if (routine !== "SyncRepWaitForLSN") return;
    // Closing the socket would be too late: the rest of the response may have arrived already.
    client.connection.emit("error", new UnreplicatedCommitError());
  });
}
