import { createHash } from "node:crypto";
import type { DatabaseSync, StatementSync } from "node:sqlite";

import { UsageError } from "../../command/usage-error.ts";

// A row's id is its hash and its number among the equal rows of its file, so the rows A, B, A get the ids
// hash(A)-1, hash(B)-1 and hash(A)-2. No id depends on a later row, so a file that has grown keeps its ids.
//
// Weir recognises a row that was sent before by this id alone. A change to what is hashed would store every row again.

/** Returns the id of the next row, from the type of its event and its content in a canonical form. */
export type NextId = (type: string, content: string | Uint8Array) => string;

/** Gives ids to the rows of one file. */
export interface RowIds extends Disposable {
  /** Throws a UsageError if the counts do not fit on the disk. */
  readonly next: NextId;
}

const CACHE_KIB = 32 * 1024;

/** Creates the ids of one file. The counts take a bounded amount of memory, and spill into a temporary file. */
export function createRowIds(): RowIds {
  let counts: Counts | undefined;
  return {
    next(type, content) {
      const hash = createHash("sha256")
        .update(JSON.stringify(type))
        .update(content)
        .digest("hex")
        .slice(0, 32);
      counts ??= openCounts();
      try {
        return `${hash}-${String(counts.increment.get(hash)!["count"])}`;
      } catch (error) {
        throw new UsageError(
          `Cannot count equal rows in a temporary file: ${(error as Error).message}. Set TMPDIR to a folder with free space, and run the command again.`,
        );
      }
    },
    [Symbol.dispose]: () => counts?.database.close(),
  };
}

interface Counts {
  readonly database: DatabaseSync;
  readonly increment: StatementSync;
}

function openCounts(): Counts {
  // Loaded here, so that other inputs do not need it.
  const sqlite = process.getBuiltinModule("node:sqlite");
  // A database without a name is a temporary file, which disappears even if the process is killed.
  const database = new sqlite.DatabaseSync("");
  database.exec(`
    pragma journal_mode = off;
    pragma cache_size = -${String(CACHE_KIB)};
    create table seen (hash blob primary key, count integer not null) without rowid;
    begin;
  `);
  const increment = database.prepare(
    "insert into seen values (unhex(?), 1) on conflict do update set count = count + 1 returning count",
  );
  return { database, increment };
}
