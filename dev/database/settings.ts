/**
 * How `npm start` tunes its PostgreSQL. None of it weakens durability. The defaults suit a much smaller load: the term
 * index soon outgrows 128 MB of buffers, and every checkpoint makes the next change to a page log all of it.
 */
export const LAUNCHER_SETTINGS: Readonly<Record<string, string>> = {
  shared_buffers: "512MB",
  max_wal_size: "4GB",
  checkpoint_timeout: "15min",
};
