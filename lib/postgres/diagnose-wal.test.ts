import { expect, it } from "vitest";

import { adviseOnWal } from "./diagnose-wal.ts";

const DEFAULTS = { walCompression: "off", toastCompression: "pglz", checkpointSeconds: 300, hasLz4: false };
const TUNED = { walCompression: "lz4", toastCompression: "lz4", checkpointSeconds: 900, hasLz4: true };

it.each([
  [DEFAULTS, ["wal_compression = pglz", "checkpoint_timeout = 30min"]],
  [{ ...DEFAULTS, walCompression: "pglz" }, ["checkpoint_timeout = 30min"]],
  [
    { ...DEFAULTS, hasLz4: true },
    ["wal_compression = lz4", "checkpoint_timeout = 30min", "default_toast_compression = lz4"],
  ],
  [{ ...TUNED, walCompression: "pglz" }, ["wal_compression = lz4"]],
  [{ ...TUNED, walCompression: "zstd" }, []],
  [TUNED, []],
])("for %j, the advice is %j", (settings, advice) => {
  expect(adviseOnWal(settings)).toEqual(advice);
});
