import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { getCompileCacheDir } from "node:module";
import { type Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { describe, test, type TestContext } from "vitest";

// Real processes whose output nobody reads. Each program reports on descriptor 3.

const FLOOD = `for (let n = 0; n < 3000; n += 1) log.info("x".repeat(1000));`;
const NODE = `"$NODE" --input-type=module --eval "$PROGRAM"`;
const OUTPUTS = {
  socket: `exec ${NODE} 2>&1`,
  pipe: `${NODE} 2>&1 | cat`,
  terminal: `exec script -qec '${NODE}' /dev/null`,
};
const hasScript = spawnSync("script", ["--version"]).status === 0;

function start({ onTestFinished }: TestContext, output: keyof typeof OUTPUTS, body: string) {
  const PROGRAM = `
    import { spawnSync } from "node:child_process";
    import { writeSync } from "node:fs";
    import { runProcess } from ${JSON.stringify(import.meta.resolve("./process.ts"))};
    import { listProcessFaults } from ${JSON.stringify(import.meta.resolve("./process-faults.ts"))};
    import { droppedLines } from ${JSON.stringify(import.meta.resolve("./stdout.ts"))};
    const report = (value) => writeSync(3, JSON.stringify(value));
    await runProcess({ name: "test", needs: [], async start({ log, telemetry }) { ${body} } });`;
  const child = spawn("sh", ["-c", OUTPUTS[output]], {
    env: { PATH: "/usr/bin:/bin", NODE: process.execPath, NODE_COMPILE_CACHE: getCompileCacheDir(), PROGRAM },
    stdio: ["pipe", "pipe", "inherit", "pipe"],
  });
  const stdout = child.stdout!;
  onTestFinished(() => {
    stdout.destroy();
    child.kill("SIGKILL");
  });
  const report = once(child.stdio[3] as Readable, "data").then(
    ([data]) => JSON.parse(String(data)) as unknown,
  );
  return { child, stdout, report };
}

describe.concurrent("standard output", () => {
  test.for(["socket", "pipe", "terminal"] as const)(
    "does not freeze the process on a blocked %s, and keeps audit lines",
    async (output, context) => {
      const { expect } = context;
      context.skip(output === "terminal" && !hasScript, "needs the script command of util-linux");
      const { stdout, report } = start(
        context,
        output,
        `
        // Like a server process of a cluster, this child makes the shared output blocking.
        const resetMode = () => spawnSync("true", { stdio: "inherit" });
        resetMode();
        ${FLOOD}
        log.info("Audited change", { resource: "r".repeat(2000) });
        resetMode();
        process.emitWarning("w".repeat(5000));
        await new Promise(setImmediate);
        report(droppedLines.other);
        await new Promise((resolve) => process.stdin.on("data", resolve).on("end", resolve));
        process.exit();`,
      );
      const dropped = (await report) as number;
      let written = "";
      for await (const chunk of stdout) {
        written += String(chunk);
        if (/Log lines were dropped.*\r?\n/.test(written)) break;
      }
      // The warning can arrive in the middle of a line, so this counts characters.
      expect(Math.floor(written.replaceAll(/[^x]/g, "").length / 1000)).toBe(3000 - dropped);
      expect(written).toContain("Audited change");
      expect(written).toContain(`"count":${dropped}`);
    },
  );

  test("reports the audit lines beyond their reserve, and does not prevent the exit", async (context) => {
    const { expect } = context;
    const { child, report } = start(
      context,
      "socket",
      `
      for (let n = 0; n < 3000; n += 1) log.info("Audited change", { resource: "r".repeat(1000) });
      report((await telemetry.page()).body + listProcessFaults().map(({ code }) => code));
      throw new Error("boom");`,
    );
    expect(await once(child, "exit")).toEqual([1, null]);
    expect(await report).toMatch(/^weir_stdout_dropped\{kind="audit"\} \d{4}$/m);
    expect(await report).toContain("AUDIT_LINES_DROPPED");
  });

  test("gets the buffered lines at exit", async (context) => {
    const { expect } = context;
    // The clock stands still, so that a busy machine cannot use up the two seconds.
    const body = `${FLOOD} log.info("Audited change"); performance.now = () => 0; report(0); process.exit();`;
    const { stdout, report } = start(context, "pipe", body);
    await report;
    expect(await text(stdout)).toContain("Audited change");
  });

  test("has the last line before a kill", async (context) => {
    const { expect } = context;
    const { stdout } = start(context, "socket", `log.info("last"); process.kill(process.pid, "SIGKILL");`);
    expect(await text(stdout)).toContain('"message":"last"');
  });
});
