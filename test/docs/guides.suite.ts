import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseEnv } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { freePort } from "../../dev/process/ports.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { bundleEnvironment } from "../support/programs/bundle-environment.ts";
import { findProgram } from "../support/programs/find.ts";
import { environment, startLauncher } from "../support/programs/launcher.ts";
import { publish } from "../support/server/poison.ts";
import { defaultEventLog } from "../support/event-log.ts";
import { createServiceFolder } from "../support/local-services.ts";
import { RELAXED_LIMITS } from "../support/relaxed-limits.ts";
import { bundledWeir } from "../support/cli/bundled-weir.ts";
import { type Example, stored } from "./example.ts";
import { EXAMPLES } from "./examples.ts";
import { type Block, blocksOf, ROOT } from "../support/markdown.ts";

// Runs the manual's examples against `npm start`, in a folder that stands in for the reader's clone.

const TIMEOUT_MS = 60_000;
const PRELUDE = `set -e; shopt -s expand_aliases; eventually() {
  until eval "$1"; do [ $SECONDS -lt ${TIMEOUT_MS / 1000} ] || exit 1; sleep 0.2; done
}`;
/** Publishes the order that several pages look up. */
const FIRST_ORDER = `weir publish --source /shop --id order-1 --type com.acme.order.placed --data '{"amount": 120, "currency": "EUR"}'
  ${stored("id = order-1")}`;

const stack = new AsyncDisposableStack();
let cwd: string;
let env: NodeJS.ProcessEnv;
/** The test's own addresses, by those in the manual. */
let addresses: Readonly<Record<string, string>>;

/** Runs a script in bash. Resolves when it ends or its output matches `until`, and stops whatever it started. */
async function bash(script: string, until?: RegExp): Promise<{ isOk: boolean; output: string }> {
  const child = spawn("bash", ["--norc", "-c", `exec 2>&1; ${PRELUDE}\n${script}`], {
    cwd,
    env,
    detached: true,
    stdio: ["ignore", "pipe", "ignore"],
  });
  const closed = once(child, "close");
  const stop = (): void => {
    try {
      process.kill(-child.pid!, "SIGTERM");
    } catch {
      // The process group has ended.
    }
  };
  const timer = setTimeout(stop, TIMEOUT_MS);
  child.once("exit", stop);
  let output = "";
  let hasMatched = false;
  child.stdout.setEncoding("utf8").on("data", (text: string) => {
    output += text;
    if (hasMatched || until?.test(output) !== true) return;
    hasMatched = true;
    stop();
  });
  const [code] = await closed;
  clearTimeout(timer);
  return { isOk: until === undefined ? code === 0 : hasMatched, output };
}

/** The shell commands that run a block. */
function commandsOf({ language, text }: Block, { replace }: Example): string {
  const own = Object.entries({ ...addresses, ...replace }).reduce(
    (result, [from, to]) => result.replaceAll(from, () => to),
    text,
  );
  if (language === "sh") return own;
  const file = `example.${language}`;
  writeFileSync(join(cwd, file), own);
  return language === "sql"
    ? `psql "$DATABASE_URL" -v ON_ERROR_STOP=1 -f ${file}`
    : `npm run --silent example -- ${file}`;
}

/** Declares a test for each example of these pages, on the calling file's event log. A page may build on earlier ones. */
export function describeGuides(pages: readonly string[]): void {
  describe.skipIf(findProgram("--version", ["psql"]) === undefined)("the manual", () => {
    declareTests(pages);
  });
}

function declareTests(pages: readonly string[]): void {
  const runs = Object.entries(EXAMPLES)
    .filter(([page]) => pages.includes(page))
    .flatMap(([page, examples]) =>
      examples
        .filter(({ prints }) => prints !== undefined)
        .map((example) => [page, example.has!, example] as const),
    );

  beforeAll(async () => {
    const { folder, remove } = createServiceFolder("weir-manual-");
    stack.defer(remove);
    cwd = folder;
    for (const name of ["cli", "deploy", "dev", "examples", "node_modules", "package.json"])
      symlinkSync(join(ROOT, name), join(cwd, name));
    mkdirSync(join(cwd, "bin"));
    writeFileSync(join(cwd, "bin/weir"), `#!/bin/sh\nexec ${bundledWeir()}\n`, { mode: 0o755 });

    const [data, port] = [join(cwd, ".weir"), await freePort()];
    const args = defaultEventLog() === "kafka" ? [] : ["--no-kafka"];
    const launcher = startLauncher(
      data,
      { ...bundleEnvironment(), ...RELAXED_LIMITS, WEIR_PORT: String(port) },
      args,
    );
    stack.defer(async () => {
      launcher.kill("SIGTERM");
      await launcher.ended;
    });
    await launcher.running;
    const receiver = stack.use(await startReceiver());
    const url = `http://127.0.0.1:${port}`;
    addresses = {
      "http://127.0.0.1:8080": url,
      "http://127.0.0.1:3000/": receiver.url,
      "localhost:3000": receiver.url,
    };
    const settings = parseEnv(readFileSync(join(data, "env"), "utf8"));
    const inherited = environment();
    env = {
      ...inherited,
      PATH: `${join(cwd, "bin")}:${inherited["PATH"]}`,
      WEIR_DEV_DATA_DIR: data,
      WEIR_URL: url,
      RECEIVER: new URL(receiver.url).origin,
      DATABASE_URL: settings["WEIR_DATABASE_URL"],
    };
    env["WEIR_TOKEN"] = (await bash("weir token")).output.trim();

    // The dead letter that docs/operating/dead-letters.md names: the first record of partition 1.
    // Without a type, it would make the sums of other pages incomplete.
    const event = '{"source": "/billing", "id": "invoice-42", "type": "invoice.sent", "data": ';
    if (pages.includes("docs/operating/dead-letters.md"))
      await publish({ brokers: settings["WEIR_KAFKA_BROKERS"]!, topic: "weir.events.v1" }, [
        {
          partition: 1,
          value: Buffer.from(event),
          headers: [["content-type", Buffer.from("application/cloudevents+json")]],
        },
      ]);

    const order = await bash(FIRST_ORDER);
    if (!order.isOk) throw new Error(`The first order was not stored:\n${order.output}`);
  }, 180_000);
  afterAll(() => stack.disposeAsync());

  test.each(runs)(
    "%s: %s",
    async (page, has, example) => {
      const { before = "", after = "", prints, isEndless } = example;
      const commands = commandsOf(
        blocksOf(page).find(({ text }) => text.includes(has))!,
        example,
      );
      const { isOk, output } = await bash([before, commands, after].join("\n"), isEndless && prints);
      if (!isOk) throw new Error(`The example failed:\n${commands}\n${output}`);
      expect(output).toMatch(prints!);
    },
    TIMEOUT_MS * 2,
  );
}
