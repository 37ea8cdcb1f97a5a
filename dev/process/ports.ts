import { randomInt } from "node:crypto";
import { createSocket } from "node:dgram";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { z } from "zod";

/**
 * The range to choose from. It is below the ephemeral ports of Linux (from 32,768) and macOS (from 49,152), because an
 * outgoing connection could take such a port before it is bound, or while its listener restarts.
 */
const PORTS = { first: 20_000, last: 32_767 } as const;
const TRIES = 100;

/**
 * Returns the first of `count` consecutive TCP ports on 127.0.0.1 that are free now. Until this process exits, no other
 * call returns them, in any process. Throws with the last error if it finds none.
 */
export async function freePort(count = 1): Promise<number> {
  let reason: string | undefined;
  for (let tries = 0; tries < TRIES; tries += 1) {
    const first = randomInt(PORTS.first, PORTS.last + 2 - count);
    const ports = Array.from({ length: count }, (_, index) => first + index);
    const reasons = await Promise.all(
      ports.map(async (port) => (await lock(port)) ?? listenError(port, "127.0.0.1")),
    );
    reason = reasons.find((each) => each !== undefined);
    if (reason === undefined) return first;
  }
  throw new Error(`No free port was found from ${PORTS.first} to ${PORTS.last}: ${reason}.`);
}

/**
 * Returns an error code if the port is locked already. A port can stay unbound for seconds while its server starts or
 * restarts. The UDP port of the same number serves as its lock: all processes see it, and it is released on exit.
 */
function lock(port: number): Promise<string | undefined> {
  const socket = createSocket("udp4").unref();
  return new Promise((resolve) => {
    socket.once("error", (error: NodeJS.ErrnoException) =>
      socket.close(() => resolve(error.code ?? error.message)),
    );
    socket.bind(port, "127.0.0.1", () => resolve(undefined));
  });
}

/** Returns the error code that prevents listening here, such as `EADDRINUSE`, or undefined if the port is free. */
export function listenError(port: number, host: string): Promise<string | undefined> {
  const server = createServer();
  return new Promise((resolve) => {
    server.once("error", (error: NodeJS.ErrnoException) => resolve(error.code ?? error.message));
    server.listen(port, host, () => server.close(() => resolve(undefined)));
  });
}

/**
 * Returns a distinct free port on 127.0.0.1 for each name, avoiding the `reserved` ones. Reuses the ports saved in the
 * file if they are still free.
 */
export async function rememberedPorts<Name extends string>(
  file: string,
  names: readonly Name[],
  reserved: readonly number[] = [],
): Promise<Record<Name, number>> {
  const remembered = readPorts(file);
  const chosen = new Map<Name, number>();
  for (const name of names) {
    let port = remembered[name];
    const isTaken = (candidate: number): boolean => [...reserved, ...chosen.values()].includes(candidate);
    if (port === undefined || isTaken(port) || (await listenError(port, "127.0.0.1")) !== undefined) {
      do port = await freePort();
      while (isTaken(port));
    }
    chosen.set(name, port);
  }
  const ports = Object.fromEntries(chosen) as Record<Name, number>;
  writeFileSync(file, `${JSON.stringify({ ...remembered, ...ports }, null, 2)}\n`);
  return ports;
}

function readPorts(file: string): Readonly<Record<string, number>> {
  try {
    return z.record(z.string(), z.int().min(1).max(65_535)).parse(JSON.parse(readFileSync(file, "utf8")));
  } catch {
    return {};
  }
}
