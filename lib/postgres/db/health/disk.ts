import type pg from "pg";

import { isDiskFull } from "../errors.ts";

/** What to do about a full disk, as a sentence. */
export const DISK_REMEDY =
  "Enlarge the disk or free space on it, but delete nothing in pg_wal (docs/operating/runbook.md).";

/**
 * PostgreSQL cannot report its free space, so this makes it write a temporary file of 1 MB beside the tables. That needs no
 * privilege, writes no WAL and leaves nothing behind.
 */
const WRITE_FILE = `
set transaction isolation level read committed;
set local work_mem = '64kB';
set local temp_tablespaces = '';
select count(*) from unnest(array_fill(repeat('x', 1000), array[1000]))`;

/** How often a disk that had space is tested. */
const TEST_INTERVAL_MS = 60_000;
/** How long a refused write outweighs a test, which cannot see a provider's quota or another tablespace. */
const REFUSAL_MS = 5_000;

/** What this process knows of one database's disk. */
interface Disk {
  /** When a write was last refused. Undefined once there is space again. */
  refusedAt: number | undefined;
  testedAt: number;
}

/** By URL, because a process has many pools for one database. */
const disks = new Map<string | undefined, Disk>();

function diskOf({ options: { connectionString: url } }: pg.Pool): Disk {
  return disks.getOrInsert(url, { refusedAt: undefined, testedAt: -Infinity });
}

/** Notes every statement of a pool that fails for lack of disk space. */
export function watchDisk(pool: pg.Pool): void {
  const disk = diskOf(pool);
  pool.on("connect", (client) => {
    // Nothing tests a replica's disk, for example, and an old refusal must not be blamed for a later outage.
    if (performance.now() - (disk.refusedAt ?? 0) > TEST_INTERVAL_MS) disk.refusedAt = undefined;
    client.connection.on("errorMessage", (error: unknown) => {
      if (isDiskFull(error)) disk.refusedAt = performance.now();
    });
  });
}

/** Whether the disk was full when this process last knew. It explains a server that has stopped since. */
export function wasDiskFull(probes: pg.Pool): boolean {
  return diskOf(probes).refusedAt !== undefined;
}

/** Rejects with PostgreSQL's error if the disk has less than 1 MB of space. */
export async function testDisk(client: Pick<pg.ClientBase, "query">): Promise<void> {
  await client.query(WRITE_FILE).catch((error: pg.DatabaseError) => {
    // temp_file_limit forbids the test.
    if (error.code !== "53400") throw error;
  });
}

/** Whether the disk is full. It is cheap enough for every probe, and never rejects. */
export async function hasFullDisk(probes: pg.Pool): Promise<boolean> {
  const [disk, now] = [diskOf(probes), performance.now()];
  const { refusedAt, testedAt } = disk;
  if (now >= (refusedAt === undefined ? testedAt + TEST_INTERVAL_MS : refusedAt + REFUSAL_MS)) {
    disk.testedAt = now;
    try {
      await testDisk(probes);
      if (disk.refusedAt === refusedAt) disk.refusedAt = undefined;
    } catch {
      // watchDisk has noted a refusal, and any other failure says nothing about the disk.
    }
  }
  return wasDiskFull(probes);
}
