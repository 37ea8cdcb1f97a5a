import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, it } from "vitest";

const root = join(import.meta.dirname, "..");
const read = (file: string): unknown => JSON.parse(readFileSync(join(root, file), "utf8"));
const manifest = read("package.json") as { scripts: Record<string, string>; allowScripts: object };

it.each(["start", "test"])("on Windows, npm %s prints one line that names WSL", (name) => {
  const asWindows = "Object.defineProperty(process,'platform',{value:'win32'})";
  // As in cmd, `exec` is no command. The shell could not continue from a real one.
  const script = manifest.scripts[name]!.replace("exec ", "no-such-command ");
  const { status, stdout, stderr } = spawnSync("/bin/sh", ["-c", script], {
    cwd: root,
    env: { PATH: dirname(process.execPath), NODE_OPTIONS: `--import=data:text/javascript,${asWindows}` },
    encoding: "utf8",
  });
  expect(stdout + stderr).toMatch(/^.*\bWSL\b.*\n$/);
  expect(status).toBe(1);
});

it("on a Node.js without Temporal, weir runs and knows time zones", () => {
  const args = ["--no-harmony-temporal", "cli/weir.mjs", "send", "--time-zone=Europe/Berlin", "--help"];
  const { status, stderr } = spawnSync(process.execPath, args, { cwd: root, encoding: "utf8" });
  expect({ status, stderr }).toEqual({ status: 0, stderr: "" });
});

it("on a Node.js without Temporal, a script that reads the settings can apply a retention", () => {
  const script = `await import("#runtime/config.ts");
    const { subtractAge } = await import("#core/store/age.ts");
    console.log(subtractAge(new Date("2031-03-31"), { months: 1, days: 0 }));`;
  const args = ["--no-harmony-temporal", "--input-type=module", "--eval", script];
  const { stdout } = spawnSync(process.execPath, args, { cwd: root, encoding: "utf8" });
  expect(stdout).toBe("2031-02-28T00:00:00.000Z\n");
});

it("a process keeps the Temporal that it has, and loads no polyfill", () => {
  const script = `const own = (globalThis.Temporal ??= {});
    await import("#runtime/versions/temporal.mjs");
    const { cache } = module.createRequire(import.meta.url);
    console.log(Temporal === own, Object.keys(cache));`;
  const args = ["--input-type=module", "--eval", `import module from "node:module"; ${script}`];
  expect(spawnSync(process.execPath, args, { cwd: root, encoding: "utf8" }).stdout).toBe("true []\n");
});

it("allows or denies the install script of every package, whatever its platform", () => {
  const { packages } = read("package-lock.json") as { packages: Record<string, { hasInstallScript?: true }> };
  const names = Object.entries(packages)
    .filter(([path, { hasInstallScript }]) => path !== "" && hasInstallScript)
    .map(([path]) => path.split("node_modules/").at(-1)!);
  // Only macOS installs fsevents, and the lock file does not record its script.
  expect(new Set(Object.keys(manifest.allowScripts))).toEqual(new Set([...names, "fsevents"]));
});
