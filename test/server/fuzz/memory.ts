import { readFileSync } from "node:fs";

/** The memory use of a Node.js process, in bytes. */
export interface Memory {
  /** The JavaScript heap plus external buffers, after garbage collection. */
  readonly liveBytes: number;
  /** The peak resident size. */
  readonly peakBytes: number;
}

/** The Node.js flag that readMemory needs. It opens the inspector on a free port. */
export const INSPECTED = "--inspect=127.0.0.1:0";

/**
 * Reads the memory use of a process started with INSPECTED. It uses the inspector, so the server needs no test hook.
 *
 * @param logFile the process's standard error, where Node.js prints the inspector's address.
 */
export async function readMemory(logFile: string): Promise<Memory> {
  const [, url] = /^Debugger listening on (ws:\S+)$/m.exec(readFileSync(logFile, "utf8")) ?? [];
  if (url === undefined) throw new Error(`No inspector address in ${logFile}`);
  const socket = new WebSocket(url);
  try {
    await next(socket, "open");
    await call(socket, 1, "HeapProfiler.collectGarbage", {});
    const { result } = await call(socket, 2, "Runtime.evaluate", { expression: EXPRESSION });
    return JSON.parse(result.value) as Memory;
  } finally {
    socket.close();
  }
}

const EXPRESSION = `{
  const { heapUsed, external } = process.memoryUsage();
  JSON.stringify({ liveBytes: heapUsed + external, peakBytes: process.resourceUsage().maxRSS * 1024 });
}`;

interface Reply {
  readonly id: number;
  readonly result: { readonly result: { readonly value: string } };
}

/** Calls a method of the Chrome DevTools Protocol. */
async function call(socket: WebSocket, id: number, method: string, params: object): Promise<Reply["result"]> {
  const replied = next(socket, "message");
  socket.send(JSON.stringify({ id, method, params }));
  const reply = JSON.parse(String(await replied)) as Reply;
  if (reply.id !== id) throw new Error(`Expected the reply to ${method}`);
  return reply.result;
}

/** Waits for the next event of this type and returns its data, if any. */
function next(socket: WebSocket, event: "open" | "message"): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const heard = (given: Event): void => resolve("data" in given ? given.data : undefined);
    socket.addEventListener(event, heard, { once: true });
    socket.addEventListener("error", () => reject(new Error("Cannot reach the inspector")), {
      once: true,
    });
  });
}
