import { spawnSync } from "node:child_process";
import { constants } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

const WEIR = join(import.meta.dirname, "../../cli/weir.mjs");

// A program such as curl fails, instead of waiting, if a non-blocking pipe is full.
test.runIf(process.platform === "linux")(
  "a script's pipes still block after a command that replaces its process",
  () => {
    const script = '"$@" && cat /proc/self/fdinfo/1 /proc/self/fdinfo/2';
    const { stdout } = spawnSync("sh", ["-c", script, "sh", process.execPath, WEIR, "config"], {
      encoding: "utf8",
      env: { PATH: process.env["PATH"], WEIR_DATABASE_URL: "postgres://127.0.0.1/unused" },
    });
    const flags = Array.from(stdout.matchAll(/^flags:\s+(\d+)$/gm), ([, octal]) => parseInt(octal!, 8));
    expect(flags.map((each) => each & constants.O_NONBLOCK)).toEqual([0, 0]);
  },
);
