import { type Tx } from "#postgres/db/tx.ts";

// Whoever builds or changes row groups holds one advisory lock until its transaction ends.

const LOCK_KEY = "hashtext('weir.row-groups')";

/** SQL: a statement that waits for the lock of the row groups, and takes it. */
export const LOCK_GROUPS: string = `select pg_advisory_xact_lock(${LOCK_KEY})`;

/** Takes the lock of the row groups unless another transaction has it, and returns whether it did. */
export async function tryLockGroups(tx: Tx): Promise<boolean> {
  const { rows } = await tx.query<{ locked: boolean }>({
    text: `select pg_try_advisory_xact_lock(${LOCK_KEY}) as locked`,
  });
  return rows[0]!.locked;
}
