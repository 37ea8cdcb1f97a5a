import { spawnSync } from "node:child_process";
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";

import { canEnter } from "./owner.ts";
import { choosePostgresLocation, type PostgresLocation } from "./location.ts";

const isRoot = process.getuid?.() === 0;
let dataFolder: string;
let fallbackRoot: string;
const made: string[] = [];

beforeEach(() => {
  dataFolder = mkdtempSync(join(tmpdir(), "weir-location-"));
  fallbackRoot = join(newFolder(), "elsewhere");
});

afterEach(() => {
  for (const folder of [dataFolder, ...made.splice(0)]) rmSync(folder, { recursive: true, force: true });
});

function choose(folder = dataFolder): Promise<PostgresLocation> {
  return choosePostgresLocation(folder, fallbackRoot);
}

/** Creates the files that exist once PostgreSQL has run. */
function makeCluster({ dataDir }: PostgresLocation): void {
  mkdirSync(dataDir);
  writeFileSync(join(dataDir, "PG_VERSION"), "18\n");
  mkdirSync(join(dataFolder, "log"), { recursive: true });
  writeFileSync(join(dataFolder, "log", "postgres.log"), "");
}

/** Creates a folder that every user can access. */
function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "weir-location-"));
  chmodSync(folder, 0o755);
  made.push(folder);
  return folder;
}

/** Checks that PostgreSQL's user can run the binaries and access the parent of the data folder. */
function expectUsable({ user, binaries, dataDir }: PostgresLocation): void {
  const asUser = { ...user, cwd: "/" };
  expect(spawnSync(join(binaries, "bin", "postgres"), ["--version"], asUser).status).toBe(0);
  expect(user === undefined || canEnter(user, dirname(dataDir))).toBe(true);
}

describe("PostgreSQL's location", () => {
  it("is inside a data folder that every user can access", async () => {
    chmodSync(dataFolder, 0o755);
    const location = await choose();
    expect(location.dataDir).toBe(join(dataFolder, "postgres", "data"));
    expect(location.isFallback).toBe(false);
    expectUsable(location);
  });

  it("is a fallback folder only if we are root and the data folder is private", async () => {
    const location = await choose();
    expect(location.isFallback).toBe(isRoot);
    expect(location.dataDir.startsWith(dataFolder)).toBe(!isRoot);
    expectUsable(location);
  });

  it.runIf(isRoot)("never runs PostgreSQL as root", async () => {
    const { binaries, user } = await choose();
    // PostgreSQL refuses root before it looks for its data.
    const options = { ...user, cwd: "/", encoding: "utf8" } as const;
    const { stderr } = spawnSync(join(binaries, "bin", "postgres"), ["--single", "-D", "/missing"], options);
    expect(stderr).toContain('"/missing"');
  });

  it("is the same the next time, with the same password", async () => {
    const location = await choose();
    makeCluster(location);
    expect(await choose()).toMatchObject({
      dataDir: location.dataDir,
      password: location.password,
      isPasswordNew: false,
    });
  });

  it("follows a moved data folder, and is separate in a copy", async () => {
    chmodSync(dataFolder, 0o755);
    const location = await choose();
    makeCluster(location);
    const copy = join(newFolder(), "copy");
    cpSync(dataFolder, copy, { recursive: true });
    expect(await choose(copy)).toMatchObject({
      dataDir: join(copy, "postgres", "data"),
      password: location.password,
    });
    const moved = join(newFolder(), "moved");
    renameSync(dataFolder, moved);
    expect(await choose(moved)).toMatchObject({
      dataDir: join(moved, "postgres", "data"),
      password: location.password,
    });
    expect(existsSync(join(moved, "postgres", "data", "PG_VERSION"))).toBe(true);
  });

  it("is found even if postgres.json has an outdated absolute path", async () => {
    chmodSync(dataFolder, 0o755);
    makeCluster(await choose());
    writeFileSync(
      join(dataFolder, "postgres.json"),
      JSON.stringify({ folder: "/gone/.weir/postgres", password: "old" }),
    );
    expect(await choose()).toMatchObject({ dataDir: join(dataFolder, "postgres", "data"), password: "old" });
  });

  it.each([
    ["missing", undefined],
    ["empty", ""],
    ["truncated", '{"folder": "po'],
    ["invalid", '{"folder": 1}'],
  ])("keeps its data and gets a new password if postgres.json is %s", async (_, content) => {
    for (const mode of [0o755, 0o700]) {
      chmodSync(dataFolder, mode);
      const location = await choose();
      makeCluster(location);
      const file = join(dataFolder, "postgres.json");
      if (content === undefined) rmSync(file);
      else writeFileSync(file, content);
      const again = await choose();
      expect(again).toMatchObject({ dataDir: location.dataDir, isPasswordNew: true });
      expect(again.password).not.toBe(location.password);
      expect(existsSync(join(location.dataDir, "PG_VERSION"))).toBe(true);
      expect(await choose()).toMatchObject({ password: again.password, isPasswordNew: false });
      rmSync(join(dataFolder, "postgres"), { recursive: true, force: true });
      rmSync(file);
      rmSync(join(dataFolder, "log"), { recursive: true });
    }
  });

  it("starts empty after the data folder is deleted, and leaves the old fallback folder alone", async () => {
    const location = await choose();
    makeCluster(location);
    rmSync(dataFolder, { recursive: true });
    mkdirSync(dataFolder, { mode: 0o700 });
    const again = await choose();
    expect(again.isPasswordNew).toBe(false);
    expect(existsSync(join(again.dataDir, "PG_VERSION"))).toBe(false);
    expect(existsSync(join(location.dataDir, "PG_VERSION"))).toBe(isRoot);
  });

  describe.runIf(isRoot)("in a fallback folder", () => {
    it("is denied to a copy while the original exists, and follows a moved data folder", async () => {
      const location = await choose();
      makeCluster(location);
      const copy = join(newFolder(), "copy");
      cpSync(dataFolder, copy, { recursive: true });
      chmodSync(copy, 0o700);
      await expect(choose(copy)).rejects.toThrow(
        new RegExp(
          `^The PostgreSQL data in \\S+ belongs to ${dataFolder}, and ${copy} is a copy of that: delete`,
        ),
      );
      rmSync(dataFolder, { recursive: true });
      expect(await choose(copy)).toMatchObject({ dataDir: location.dataDir, password: location.password });
    });

    it("reports data that was moved to where PostgreSQL's user cannot access it", async () => {
      chmodSync(dataFolder, 0o755);
      makeCluster(await choose());
      chmodSync(dataFolder, 0o700);
      await expect(choose()).rejects.toThrow(/^PostgreSQL's data is in \S+, which its user .* cannot access/);
    });
  });

  it("is checked for access without relying on PATH", () => {
    const { PATH } = process.env;
    process.env["PATH"] = "";
    const user = { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 };
    try {
      expect(canEnter(user, dataFolder)).toBe(true);
      expect(canEnter(user, join(dataFolder, "missing"))).toBe(false);
    } finally {
      process.env["PATH"] = PATH;
    }
  });

  it("keeps its password in a private file", async () => {
    const { password } = await choose();
    expect(password).toMatch(/^[0-9a-f]{48}$/);
    expect(statSync(join(dataFolder, "postgres.json")).mode & 0o777).toBe(0o600);
  });
});
