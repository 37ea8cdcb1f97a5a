import { join } from "node:path";

import { install } from "../support/installation.ts";
import { startPythonTask } from "../support/python.ts";
import { type GrowthCase } from "./case.ts";

/** Python's `publish` encodes a dictionary itself, to name any value that JSON would change. */
export const PYTHON_PUBLISH: GrowthCase = {
  size: 80,
  describe: (size) => `Python's publish of a dictionary of ${size} kB`,
  counterpart: "with json.dumps first",
  unit: "ms of the client's CPU time",
  async start(version, stack) {
    const { port, token } = stack.use(await install(version, undefined, {}, { serve: true }));
    const script = join(import.meta.dirname, "publish-task.py");
    const options = { root: version.root, baseUrl: `http://127.0.0.1:${port}`, token };
    const task = stack.use(await startPythonTask(script, options));
    return async (kilobytes) => ({
      measured: async () => Number(await task.ask({ kilobytes, dumpsFirst: false })),
      plain: async () => Number(await task.ask({ kilobytes, dumpsFirst: true })),
    });
  },
};
