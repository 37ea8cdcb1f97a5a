import { readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";

import { isAlive } from "../../dev/process/identity.ts";
import { HAS_CHROMIUM, launchChromium } from "../support/chromium.ts";
import { createServiceFolder } from "../support/local-services.ts";
import { type Launcher, startedProcesses, startLauncher } from "../support/programs/launcher.ts";
import { START_MS } from "./local-weir.ts";
import { copyRepository, ROOT } from "../support/programs/package.ts";

// Edits a copy of the repository while `npm start -- --watch` runs in it.

vi.setConfig({ testTimeout: START_MS });
const { folder, remove } = createServiceFolder("weir-watch-");
const [clone, data] = [join(folder, "clone"), join(folder, "data")];
let launcher: Launcher;
let url: string;

beforeAll(async () => {
  await copyRepository(clone);
  symlinkSync(join(ROOT, "node_modules"), join(clone, "node_modules"));
  launcher = startLauncher(data, { WEIR_PORT: "0" }, ["--watch", "--no-kafka"], clone);
  url = /server ready at (\S+)/.exec(await launcher.running)![1]!;
  await vi.waitUntil(() => launcher.printed().includes("watching for edits"), START_MS);
}, START_MS);

afterAll(async () => {
  launcher.kill("SIGTERM");
  await launcher.ended;
  remove();
});

/** Replaces text in a file, and returns what the launcher prints from then until the awaited line. */
async function edit(path: string, from: string, to: string, awaited: string): Promise<string> {
  const { length } = launcher.printed();
  const file = join(clone, path);
  writeFileSync(file, readFileSync(file, "utf8").replace(from, to));
  await expect.poll(() => launcher.printed().slice(length), { timeout: 60_000 }).toContain(awaited);
  return launcher.printed().slice(length);
}

test("a broken edit is reported, and the next one restarts Weir on the same PostgreSQL", async () => {
  const before = startedProcesses(data);
  const file = "server/web-apps/routes.ts";
  expect(await edit(file, "has no such page", "is ` broken", "waiting for the next edit")).toContain(
    "SyntaxError",
  );
  await edit(file, "is ` broken", "was edited", "Weir restarted");

  expect(await (await fetch(`${url}/console/a/b`)).text()).toContain("The console was edited");
  expect(isAlive(before.get("workers")!)).toBe(false);
  expect(isAlive(before.get("PostgreSQL")!)).toBe(true);
});

test.skipIf(!HAS_CHROMIUM)(
  "an edit of the console reloads an open page, and leaves the server running",
  async () => {
    const server = startedProcesses(data).get("server")!;
    await using browser = await launchChromium();
    const page = await browser.newPage();
    await page.goto(`${url}/console/`);
    await edit("console/src/main.tsx", "import ", 'document.body.id = "edited";\nimport ', "console rebuilt");

    await page.waitForSelector("#edited", { state: "attached" });
    expect(isAlive(server)).toBe(true);
  },
);

test("a broken edit of the console is reported with its message and place", async () => {
  const printed = await edit("console/src/main.tsx", "\n", "\nconst = ;\n", "waiting for the next edit");
  expect(printed).toMatch(/Unexpected token[^]*main\.tsx:2/);
});

test("it outlasts a crash of the workers, and Ctrl-C during a restart stops everything", async () => {
  process.kill(startedProcesses(data).get("workers")!.pid, "SIGKILL");
  await expect.poll(launcher.printed).toContain("was killed by SIGKILL");
  await edit("workers/main.ts", "\n", "\n\n", "server stopped");
  const processes = [...startedProcesses(data).values()];
  launcher.kill("SIGINT");

  expect(await launcher.ended).toMatchObject({ code: 0, stderr: "" });
  expect(processes.filter(isAlive)).toEqual([]);
});
