import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { pathToFileURL } from "node:url";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";

const MODULE = pathToFileURL(join(import.meta.dirname, "signals.ts")).href;

/** Prints a line every 10 ms, and continues for a second after shutdown is requested. */
const PROGRAM = `
  import { onShutdownRequest } from ${JSON.stringify(MODULE)};
  let requests = 0;
  setInterval(() => process.stdout.write("a line\\n"), 10);
  onShutdownRequest({
    say: (line) => process.stdout.write(line + "\\n"),
    kill: () => process.stderr.write("killed "),
    end() {
      requests += 1;
      setTimeout(() => process.stderr.write("requests " + requests, () => process.exit()), 1_000);
    },
  });
`;

it("requests shutdown once when its output is closed", async () => {
  const child = spawn(process.execPath, ["--input-type=module", "--eval", PROGRAM], {
    stdio: ["ignore", "pipe", "pipe"],
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  const complaints = text(child.stderr);
  await once(child.stdout, "data");
  child.stdout.destroy();
  const [code] = (await once(child, "exit")) as [number | null];
  expect({ code, complaints: await complaints }).toEqual({ code: 0, complaints: "requests 1" });
});
