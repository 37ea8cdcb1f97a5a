import { execFileSync, spawnSync } from "node:child_process";
import {
  appendFileSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { stripVTControlCharacters } from "node:util";
import { beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";

import { hasHistory } from "../support/repository.ts";

// Runs `npm run check` on deliberately broken copies of the repository. It must fail and name the problem.

// Some checks compile or analyse the whole copy.
vi.setConfig({ testTimeout: 180_000 });

const root = fileURLToPath(new URL("../..", import.meta.url));
const COPIED = [
  "package.json",
  "buf.yaml",
  "buf.gen.yaml",
  "lib/core",
  "lib/runtime",
  "dev",
  "proto",
  "sdk/gen",
  "docs",
];
const CONTRACT = "proto/weir/v1/ingest.proto";
// The checks of the protos and the generated pages. CI runs the others on the real repository.
const PARTS = ["contract", "contract-format", "contract-breaking", "generated", "settings", "telemetry"];

let copy: string;
beforeEach(() => {
  copy = mkdtempSync(join(tmpdir(), "weir-check-test-"));
  onTestFinished(() => rmSync(copy, { recursive: true, force: true }));
  copyHere(COPIED);
  symlinkSync(join(root, "node_modules"), join(copy, "node_modules"));
});

function copyHere(paths: readonly string[]): void {
  // Skip build output, so that it is rebuilt, and the packages of the manual's site.
  const filter = (path: string): boolean => !/[/](dist|node_modules|[.]tsbuildinfo)$/.test(path);
  for (const path of paths) cpSync(join(root, path), join(copy, path), { recursive: true, filter });
}

/** Lends the copy this clone's history, which has the releases to compare with. */
function borrowHistory(): void {
  const objects = execFileSync(
    "git",
    ["-c", "safe.directory=*", "rev-parse", "--path-format=absolute", "--git-path", "objects"],
    { cwd: root },
  );
  execFileSync("git", ["init", "--quiet"], { cwd: copy, stdio: "pipe" });
  writeFileSync(join(copy, ".git/objects/info/alternates"), objects);
}

interface Checked {
  readonly status: number | null;
  readonly failed: readonly string[];
  readonly output: string;
}

function check(parts: readonly string[], variables: Readonly<Record<string, string>> = {}): Checked {
  const env = { ...process.env, ...variables };
  const run = spawnSync(process.execPath, [join(copy, "dev/check.ts"), ...parts], { encoding: "utf8", env });
  // CI may force coloured output.
  const output = stripVTControlCharacters(run.stdout + run.stderr);
  const failed = [...output.matchAll(/FAILED +(\S+)/g)].map(([, part]) => part ?? "");
  return { status: run.status, failed, output };
}

const edit = (path: string, change: (text: string) => string): void => {
  const file = join(copy, path);
  const [before, after] = [readFileSync(file, "utf8"), change(readFileSync(file, "utf8"))];
  expect(after).not.toBe(before);
  writeFileSync(file, after);
};

describe("npm run check", () => {
  it.runIf(hasHistory())("passes on an unchanged copy", () => {
    borrowHistory();
    const { status, failed, output } = check(PARTS);
    expect(failed).toEqual([]);
    expect(output).toMatch(/\(compared with \d+\.\d+\.\d+\)/);
    expect(status).toBe(0);
  });

  it.runIf(hasHistory())("rejects a breaking proto change and stale generated code", () => {
    borrowHistory();
    edit(CONTRACT, (text) => text.replace("string reason = 3;", "string cause = 3;"));
    const { status, failed, output } = check(PARTS);
    expect(failed.toSorted()).toEqual(["contract-breaking", "generated"]);
    expect(output).toContain('Field "3" on message "Violation" changed name from "reason" to "cause"');
    expect(output).toContain("  sdk/gen/weir/v1/ingest_pb.ts\n");
    expect(status).toBe(1);
  });

  it.runIf(hasHistory())("accepts an additive proto change", () => {
    borrowHistory();
    edit(CONTRACT, (text) =>
      text.replace("string reason = 3;", "string reason = 3;\n  // More.\n  string more = 4;"),
    );
    expect(check(["contract", "contract-format", "contract-breaking"]).failed).toEqual([]);
  });

  it("rejects protos that lack comments or are not formatted", () => {
    edit(CONTRACT, (text) => text.replace("string reason = 3;", "string reason = 3;\n    string more = 4;"));
    expect(check(["contract", "contract-format"]).failed.toSorted()).toEqual(["contract", "contract-format"]);
  });

  it.runIf(hasHistory())(
    "rejects generated code that is edited, missing or left over, and does not modify it",
    () => {
      const generated = join(copy, "sdk/gen/weir/v1");
      appendFileSync(join(generated, "event_pb.ts"), "// By hand.\n");
      rmSync(join(generated, "search_pb.ts"));
      writeFileSync(join(generated, "old_pb.ts"), "export {};\n");
      // A separate TMPDIR shows that the check cleans up.
      const temporary = join(copy, "temporary");
      mkdirSync(temporary);
      borrowHistory();
      const { failed, output } = check(["contract-breaking", "generated"], { TMPDIR: temporary });
      expect(failed).toEqual(["generated"]);
      expect(output.match(/ {2}sdk\/gen\/.*/g)).toEqual([
        "  sdk/gen/weir/v1/event_pb.ts",
        "  sdk/gen/weir/v1/old_pb.ts",
        "  sdk/gen/weir/v1/search_pb.ts",
      ]);
      expect(readFileSync(join(generated, "event_pb.ts"), "utf8")).toMatch(/By hand/);
      expect(readdirSync(temporary)).toEqual([]);
    },
  );

  it("rejects outdated settings and telemetry pages", () => {
    edit("docs/reference/settings.md", (text) => text.replace("`8080`", "`8081`"));
    edit("docs/reference/telemetry.md", (text) => text.replace("dead_lettered", "lost"));
    const { failed, output } = check(["settings", "telemetry"]);
    expect(failed.toSorted()).toEqual(["settings", "telemetry"]);
    expect(output).toContain("npm run config -- --markdown");
  });
});

describe("npm run check, for code and packages,", () => {
  it("rejects an unused file, export or dependency", () => {
    copyHere(["lib", "server", "workers", "serve", "commands", "sdk", "cli", "bench", "test", "knip.json"]);
    copyHere(["tsconfig.base.json", "tsconfig.browsers.json", "tsconfig.json"]);
    copyHere(["vitest.config.ts", "oxlint.config.ts"]);
    writeFileSync(join(copy, "lib/core/forgotten.ts"), "export const one = 1;\n");
    appendFileSync(join(copy, "lib/core/cloudevents/admission.ts"), "export const forgotten = 1;\n");
    edit("package.json", (text) =>
      text.replace('"dependencies": {', '"dependencies": { "left-pad": "1.3.0",'),
    );
    const { failed, output } = check(["unused"]);
    expect(failed).toEqual(["unused"]);
    expect(output).toMatch(/^lib[/]core[/]forgotten[.]ts/m);
    expect(output).toMatch(/^left-pad /m);
    expect(output).toMatch(/^forgotten /m);
  });

  it("rejects a package with a missing file or missing types", () => {
    copyHere(["sdk", "tsconfig.base.json"]);
    edit("sdk/package.json", (text) =>
      text
        .replace("./dist/sdk/index.d.ts", "./dist/sdk/moved.d.ts")
        .replace("./dist/sdk/admin.js", "./dist/sdk/moved.js"),
    );
    const { failed, output } = check(["sdk-build", "sdk-types", "sdk-package"]);
    expect(failed.toSorted()).toEqual(["sdk-package", "sdk-types"]);
    expect(output).toContain("moved.d.ts");
    expect(output).toContain("moved.js");
  });

  it("rejects a file that is not formatted", () => {
    copyHere([".oxfmtrc.json"]);
    appendFileSync(join(copy, "lib/core/cloudevents/admission.ts"), "export const  twice = 2 ;\n");
    const { failed, output } = check(["format"]);
    expect(failed).toEqual(["format"]);
    expect(output.match(/^\S+[.](?:ts|mjs|json)\b/gm)).toEqual(["lib/core/cloudevents/admission.ts"]);
  });
});

it("lists the checks if given an unknown one", () => {
  const { status, output } = check(["typos"]);
  expect(output).toContain("Unknown check: typos. Choose from lint, types");
  expect(status).toBe(2);
});
